//! The clients: one typed member per queue, and its contract, laid out as the template's view.

use std::collections::BTreeSet;

use heck::{ToLowerCamelCase, ToUpperCamelCase};

use qwerq_sdk_templates::go::{
    ClientsFile, ContractVariable, GENERATION, LATEST_GENERATION, RpcGroup, RpcMember,
};
use qwerq_sdk_templates::outbox::OutboxQueue;

use super::{
    align::{Row, align, literal},
    comment,
    imports::is_allowed,
    index::Index,
    names,
    package::{self, Package, RUNTIME},
    routers,
    strict::ClientType,
};
use crate::{
    contract::{GoOptions, Runtime},
    ir::{
        ClientModel, Model, QueueContract,
        clients::{Member, Service, ServiceRpc, summary},
        naming,
    },
    output::MARK,
    settings::Settings,
};

/// The (path, name) of each import that value rule checks need.
const VALIDATION: [(&str, &str); 2] = [
    ("buf.build/go/protovalidate", "protovalidate"),
    ("google.golang.org/protobuf/proto", "proto"),
];

/// Returns the output's package name: the last import path element that is not a version.
pub(super) fn package_name(module: &str) -> String {
    let is_version = |part: &&str| {
        part.strip_prefix('v')
            .is_some_and(|rest| !rest.is_empty() && rest.chars().all(|c| c.is_ascii_digit()))
    };
    let part = module.rsplit('/').find(|part| !is_version(part)).unwrap_or(module);
    match names::sanitized(&part.to_lowercase()) {
        // Package `main` cannot be imported.
        name if name == "main" => "main_".to_owned(),
        name => name,
    }
}

/// Import aliases for the packages of the contracts' types.
struct Aliases {
    /// Identifiers already used in the file.
    taken: BTreeSet<String>,
    packages: Vec<Import>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Import {
    path: String,
    alias: String,
    /// The package's declared name, which is not known for an existing package.
    name: Option<String>,
}

impl Aliases {
    fn of(&mut self, package: &Package) -> String {
        if let Some(import) = self.packages.iter().find(|import| import.path == package.import_path)
        {
            return import.alias.clone();
        }
        let free = |alias: &String| {
            is_allowed(alias)
                && !self.taken.contains(alias)
                && !self.packages.iter().any(|import| import.alias == *alias)
        };
        let mut candidates = std::iter::once(package.name.clone())
            .chain((2..).map(|n| format!("{}{n}", package.name)));
        let alias = candidates.find(free).expect("the counter is endless");
        self.packages.push(Import {
            path: package.import_path.clone(),
            alias: alias.clone(),
            name: package.is_emitted().then(|| package.name.clone()),
        });
        alias
    }

    fn lines(mut self, options: &GoOptions) -> Vec<String> {
        self.packages.push(Import {
            path: package::runtime(options),
            alias: RUNTIME.to_owned(),
            name: Some(RUNTIME.to_owned()),
        });
        self.packages.sort();
        let line = |Import { path, alias, name }: Import| {
            let says_it = name.as_ref() == Some(&alias) && path.ends_with(&format!("/{alias}"));
            if says_it { names::quote(&path) } else { format!("{alias} {}", names::quote(&path)) }
        };
        self.packages.into_iter().map(line).collect()
    }
}

/// The view of the clients' file.
pub(super) fn view(
    schema: &Model,
    model: &ClientModel<'_>,
    index: &Index<'_>,
    packages: &[Package],
    options: &GoOptions,
) -> ClientsFile {
    // Render a draft first to collect the identifiers that import aliases must avoid.
    let draft = view_with(BTreeSet::new(), schema, model, index, &[], options);
    view_with(identifiers(&draft.text()), schema, model, index, packages, options)
}

/// Returns the identifiers in Go source, skipping comments and string literals.
fn identifiers(text: &str) -> BTreeSet<String> {
    let code = text.lines().map(|line| line.split("//").next().unwrap_or_default());
    // After splitting on quotes, the odd-numbered pieces are string contents.
    let code = code.flat_map(|line| line.split('"').step_by(2));
    let words = code.flat_map(|code| code.split(|c: char| !c.is_alphanumeric() && c != '_'));
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// Builds the view with import aliases that avoid `taken`. Without packages, type names are
/// unqualified.
fn view_with(
    taken: BTreeSet<String>,
    schema: &Model,
    model: &ClientModel<'_>,
    index: &Index<'_>,
    packages: &[Package],
    options: &GoOptions,
) -> ClientsFile {
    let Model { contracts, settings, .. } = schema;
    let mut aliases = Aliases { taken, packages: Vec::new() };
    let mut go_type = |name: &str| {
        let of = index
            .get(name)
            .expect("every contract's types were found when the schema was resolved");
        match packages.iter().find(|package| package.import_path == of.ident.import_path) {
            Some(package) => format!("*{}.{}", aliases.of(package), of.ident.name),
            None => format!("*{}", of.ident.name),
        }
    };

    // The message, and the reply or the result.
    let types = contracts.iter().map(|contract| {
        let answer = contract.reply_type.as_deref().or(contract.result_type.as_deref());
        (go_type(&contract.message_type), answer.map(&mut go_type))
    });
    let types: Vec<(String, Option<String>)> = types.collect();
    let mut members = Vec::new();
    let mut values = Vec::new();
    let mut contract_variables = Vec::new();
    for (member, (message, answer)) in model.members.iter().zip(&types) {
        let client = ClientType::of(member, settings);
        let Member { contract, words } = member;
        let member = member_name(words);
        let queue = &contract.queue;
        let carried = &contract.message_type;
        let doc = match (&contract.reply_type, &contract.result_type) {
            (Some(reply), _) => format!("is called with {carried} and replies with {reply}"),
            (None, Some(result)) => format!("carries {carried} and has the result type {result}"),
            (None, None) => format!("carries {carried}"),
        };

        let variable = contract_variable(words);
        let instance = client.instantiate(message, answer.as_deref());
        let constructed = format!("{RUNTIME}.New{instance}(client, &{variable})");
        let member_type = client.field_type(message, answer.as_deref());
        let value = match &client.wrapper {
            Some(wrapper) => format!("&{wrapper}{{{}: {constructed}}},", client.generic),
            None => format!("{constructed},"),
        };

        let doc = format!("{member} is the client for queue {queue}, which {doc}.");
        members.extend(comment::top_level(&contract.documented(&doc)));
        members.push(format!("{member} {member_type}"));
        values.push(Row::Cells(vec![format!("{member}:"), value]));
        contract_variables
            .push(ContractVariable { variable, fields: contract_fields(contract, settings) });
    }

    values.push(Row::Cells(vec!["client:".to_owned(), "client,".to_owned()]));
    let groups = groups(model, &types);
    let written =
        model.members.iter().zip(&types).map(|(Member { contract, words }, (message, _))| {
            OutboxQueue {
                name: member_name(words),
                queue: contract.queue.clone(),
                message: message.clone(),
                contract: contract_variable(words),
            }
        });
    let outbox = crate::lower::outbox::view(model, written);
    if !outbox.checked.is_empty() {
        let import = |(path, name): (&str, &str)| Import {
            path: path.to_owned(),
            alias: name.to_owned(),
            name: Some(name.to_owned()),
        };
        aliases.packages.extend(VALIDATION.map(import));
    }

    ClientsFile {
        outbox,
        mark: MARK,
        contracts: summary(contracts),
        has_runtime: options.runtime == Runtime::Copy,
        generation: if settings.strict || !model.routers.is_empty() {
            LATEST_GENERATION
        } else {
            GENERATION
        },
        package: package_name(&options.module),
        imports: aliases.lines(options),
        members,
        values: literal(values),
        contract_variables,
        groups,
        routers: routers::view(model, &types, settings),
        declared: crate::groups::view(
            &model.groups,
            group_prefix,
            ToUpperCamelCase::to_upper_camel_case,
        ),
    }
}

/// The rpcs of each service, with request and reply as Go writes them.
fn groups(model: &ClientModel<'_>, types: &[(String, Option<String>)]) -> Vec<RpcGroup> {
    let rpc = |rpc: &ServiceRpc<'_>| {
        let member = &model.members[rpc.member];
        let (request, reply) = &types[rpc.member];
        let method = member_name(&naming::words(rpc.method));
        let doc = format!(
            "{method} calls queue {} and waits for the reply until ctx is done, or for 30 seconds \
             if ctx has no deadline.",
            member.contract.queue
        );
        RpcMember {
            method,
            member: member_name(&member.words),
            doc: comment::top_level(&member.contract.documented(&doc)),
            comment: comment::top_level(member.contract.rpc_comment()),
            request: request.clone(),
            reply: reply.clone().expect("an rpc has a reply"),
        }
    };
    let group = |service: &Service<'_>| {
        let rpcs: Vec<RpcMember> = service.rpcs.iter().map(rpc).collect();
        let is_taken = rpcs.iter().any(|rpc| rpc.method == "Implement");
        RpcGroup {
            service: service.name.to_owned(),
            method: member_name(&service.words),
            implement: if is_taken { "Implement_" } else { "Implement" },
            rpcs,
        }
    };
    model.services.iter().map(group).collect()
}

fn contract_variable(words: &str) -> String {
    let variable = format!("{}Contract", words.to_lower_camel_case());
    if variable.starts_with(|c: char| c.is_ascii_digit()) {
        format!("x{variable}")
    } else {
        variable
    }
}

/// Returns the prefix of a queue's group constants, as in `OrdersGroup_Billing`. No other name in
/// the file contains an underscore.
fn group_prefix(words: &str) -> String {
    let name = words.to_upper_camel_case();
    if name.starts_with(|c: char| c.is_ascii_digit()) {
        format!("X_{name}Group_")
    } else {
        format!("{name}Group_")
    }
}

/// An exported name; one that begins with a digit gets a letter in front.
pub(super) fn member_name(words: &str) -> String {
    let name = words.to_upper_camel_case();
    if name.starts_with(|c: char| c.is_ascii_uppercase()) { name } else { format!("X{name}") }
}

fn string_slice<'t>(texts: impl IntoIterator<Item = &'t String>) -> String {
    let quoted: Vec<String> = texts.into_iter().map(|text| names::quote(text)).collect();
    format!("[]string{{{}}}", quoted.join(", "))
}

fn contract_fields(contract: &QueueContract, settings: &Settings) -> Vec<String> {
    let mut fields = vec![
        ("Queue", names::quote(&contract.queue)),
        ("MessageType", names::quote(&contract.message_type)),
    ];
    fields.extend(contract.reply_type.as_ref().map(|reply| ("ReplyType", names::quote(reply))));
    fields.extend(contract.result_type.as_ref().map(|result| ("ResultType", names::quote(result))));
    if contract.version != 0 {
        fields.push(("Version", contract.version.to_string()));
    }

    if let Some(hex) = contract.fingerprint_hex() {
        fields.push(("Fingerprint", names::quote(&hex)));
    }
    if contract.publishes_secrets() {
        fields.push(("HasSecrets", "true".to_owned()));
    }
    if let Some(reads) = &contract.reads {
        fields.push(("Reads", string_slice(reads)));
    }

    let groups = settings.groups.get(&contract.queue);
    if let Some(groups) = groups.filter(|groups| settings.strict && !groups.is_empty()) {
        fields.push(("Groups", string_slice(groups)));
    }
    let rows: Vec<Row> = fields
        .into_iter()
        .map(|(name, value)| Row::Cells(vec![format!("{name}:"), format!("{value},")]))
        .collect();
    align(&rows)
}
