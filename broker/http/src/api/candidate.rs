//! An uploaded contract: .proto text, or a descriptor set from protoc or buf.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{FromRequest, FromRequestParts, MatchedPath, Request};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use qwerq_broker::token::Right;
use qwerq_contracts::compile_memory;
use qwerq_proto::{ErrorCode, wire};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use crate::HttpState;
use crate::extract::{BodyKind, Path, Query, RawBody, caller, parse};
use crate::problem::Problem;
use crate::proto_text::{CompiledService, CompiledText, Definition, ProtoText, RpcContract};

/// A contract: `files`, or `descriptor_set_base64`.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Candidate {
    /// .proto text by file name, imports included; protobuf's own files are built in.
    #[schema(example = json!({"order.proto": "syntax = \"proto3\"; message Order { string id = 1; }"}))]
    files: BTreeMap<String, String>,
    /// The file that defines the message type. Optional if there is only one file.
    root: Option<String>,
    /// A google.protobuf.FileDescriptorSet with all imports, in base64.
    descriptor_set_base64: Option<String>,
    /// Full name of the message type. Optional if the file defines only one message.
    #[schema(example = "Order")]
    message_type: Option<String>,
    /// Full name of the reply type, for a queue that accepts calls.
    reply_type: Option<String>,
    /// Full name of the result type that acks carry. Cannot be combined with `reply_type`.
    result_type: Option<String>,
    /// Register the contract even if it breaks the compatibility rule or does harm.
    force: bool,
    /// With `known-clients`, only changes that break a client known to the broker are refused.
    compatibility_for: String,
    /// `off`, `warn` or `enforce`: sets the queue's option `rules` in the same step.
    rules: String,
}

/// The other fields, if the body is a raw descriptor set.
#[derive(Debug, Clone, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct CandidateQuery {
    /// With a raw descriptor set: full name of the message type.
    message_type: Option<String>,
    /// With a raw descriptor set: full name of the reply type.
    reply_type: Option<String>,
    /// With a raw descriptor set: full name of the result type that acks carry.
    result_type: Option<String>,
    /// With a raw descriptor set: register it even if it breaks the compatibility rule or does harm.
    force: bool,
    /// With a raw descriptor set: `known-clients` refuses only changes that break a client known to
    /// the broker.
    compatibility_for: String,
    /// With a raw descriptor set: `off`, `warn` or `enforce` sets the queue's option `rules` in the
    /// same step.
    rules: String,
}

impl CandidateQuery {
    /// Refuses a query parameter that had no effect on `register`. With a JSON body, the query may
    /// only repeat the body's values.
    fn check_applied(&self, register: &wire::SchemaRegister) -> Result<(), Problem> {
        let differs = |given: Option<&String>, applied: &str| {
            given.is_some_and(|given| !given.is_empty() && given != applied)
        };
        let parameters = [
            ("message_type", differs(self.message_type.as_ref(), &register.message_type)),
            ("reply_type", differs(self.reply_type.as_ref(), &register.reply_type)),
            ("result_type", differs(self.result_type.as_ref(), &register.result_type)),
            (
                "compatibility_for",
                differs(Some(&self.compatibility_for), &register.compatibility_for),
            ),
            ("rules", differs(Some(&self.rules), &register.rules)),
            ("force", self.force && !register.force),
        ];
        match parameters.into_iter().find(|(_, is_ignored)| *is_ignored) {
            Some((name, _)) => {
                let why = format!(
                    "this route would ignore `{name}` in the query, so nothing was changed; put it \
                     in the JSON body"
                );
                Err(Problem::new(ErrorCode::InvalidArgument, why))
            }
            None => Ok(()),
        }
    }
}

/// The registration that a request proposes. The queue is the last part of the request's path.
pub(crate) struct ProposedContract(pub(crate) wire::SchemaRegister);

impl FromRequest<HttpState> for ProposedContract {
    type Rejection = Problem;

    async fn from_request(
        request: Request,
        state: &HttpState,
    ) -> Result<ProposedContract, Problem> {
        let (mut parts, body) = request.into_parts();
        let Path(queue) = Path::<String>::from_request_parts(&mut parts, state).await?;
        let Query(query) = Query::<CandidateQuery>::from_request_parts(&mut parts, state).await?;
        let kind = BodyKind::of(&parts.headers);
        let is_check = parts
            .extensions
            .get::<MatchedPath>()
            .is_some_and(|route| route.as_str().ends_with("/check"));
        let caller = caller(&parts)?;
        let RawBody(body) = RawBody::from_request(Request::from_parts(parts, body), state).await?;

        // Check the permission first, so that unauthorised callers cannot run the compiler.
        state.broker.demand(
            &caller,
            if is_check { "contract.check" } else { "contract.register" },
            Right::Contract,
            &queue,
        )?;
        let register = read(state, queue, query.clone(), kind, body).await?;
        query.check_applied(&register)?;
        Ok(ProposedContract(register))
    }
}

/// Returns the `compatibility_for` to send for the given one. By default, known readers count too.
pub(super) fn protected(given: &str) -> String {
    if given.is_empty() { "everybody" } else { given }.to_owned()
}

async fn read(
    state: &HttpState,
    queue: String,
    query: CandidateQuery,
    kind: Option<BodyKind>,
    body: Bytes,
) -> Result<wire::SchemaRegister, Problem> {
    if kind == Some(BodyKind::Raw) {
        return Ok(wire::SchemaRegister {
            queue,
            descriptor_set: body,
            message_type: query.message_type.ok_or_else(no_type)?,
            reply_type: query.reply_type.unwrap_or_default(),
            result_type: query.result_type.unwrap_or_default(),
            force: query.force,
            compatibility_for: protected(&query.compatibility_for),
            rules: query.rules,
            ..wire::SchemaRegister::default()
        });
    }

    let candidate: Candidate = parse(&body)?;
    let register = wire::SchemaRegister {
        queue,
        message_type: candidate.message_type.clone().unwrap_or_default(),
        reply_type: candidate.reply_type.clone().unwrap_or_default(),
        result_type: candidate.result_type.clone().unwrap_or_default(),
        force: candidate.force,
        compatibility_for: protected(&candidate.compatibility_for),
        rules: candidate.rules.clone(),
        ..wire::SchemaRegister::default()
    };
    match definition(candidate.files, candidate.root, candidate.descriptor_set_base64)? {
        Definition::Descriptors(set) => {
            candidate.message_type.ok_or_else(no_type)?;
            Ok(wire::SchemaRegister { descriptor_set: set.into(), ..register })
        }
        Definition::Text { root, files } => {
            let memory = state.proto_text.memory(&root, &files);
            let compiled =
                compiling(state, memory, move |proto_text| proto_text.compile(&root, &files))
                    .await?;
            let message_type = if register.message_type.is_empty() {
                only_message(&compiled)?
            } else {
                register.message_type
            };
            let descriptor_set = Bytes::from(compiled.descriptor_set);
            Ok(wire::SchemaRegister {
                message_type,
                descriptor_set,
                sources: compiled.sources,
                ..register
            })
        }
    }
}

/// A service whose rpcs each become the contract of a queue. Set `files` or
/// `descriptor_set_base64`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ServiceCandidate {
    /// Full name of the service.
    #[schema(example = "shop.Pricing")]
    service: String,
    /// .proto text by file name, imports included; protobuf's own files are built in.
    #[serde(default)]
    #[schema(example = json!({"pricing.proto": "syntax = \"proto3\"; package shop; message \
        Question { string sku = 1; } message Quote { int64 cents = 1; } service Pricing { rpc \
        GetQuote (Question) returns (Quote); }"}))]
    files: BTreeMap<String, String>,
    /// The file that defines the service. Optional if there is only one file.
    root: Option<String>,
    /// A google.protobuf.FileDescriptorSet with all imports, in base64.
    descriptor_set_base64: Option<String>,
    /// The prefix of the queue names. It defaults to the service's name, so `GetQuote` of
    /// `shop.Pricing` uses `pricing.get_quote`.
    queue: Option<String>,
    /// Register the contracts even if they break the compatibility rule.
    #[serde(default)]
    force: bool,
    /// `off`, `warn` or `enforce`: sets the option `rules` of each queue.
    #[serde(default)]
    rules: String,
}

impl ServiceCandidate {
    /// Returns one registration per rpc, and warnings. Each registration copies the sources, so
    /// they are built lazily.
    pub(crate) async fn registrations(
        self,
        state: &HttpState,
    ) -> Result<(impl Iterator<Item = wire::SchemaRegister> + Clone + use<>, Vec<String>), Problem>
    {
        let ServiceCandidate { service, files, root, descriptor_set_base64, queue, force, rules } =
            self;
        let definition = definition(files, root, descriptor_set_base64)?;
        let memory = match &definition {
            Definition::Text { root, files } => state.proto_text.memory(root, files),
            Definition::Descriptors(set) => compile_memory(set),
        };
        let CompiledService { text, contracts, warnings } =
            compiling(state, memory, move |proto_text| {
                proto_text.service(&definition, &service, queue.as_deref())
            })
            .await?;
        let descriptor_set = Bytes::from(text.descriptor_set);
        let sources = Arc::new(text.sources);
        let registration =
            move |RpcContract { queue, message_type, reply_type }| wire::SchemaRegister {
                queue,
                message_type,
                reply_type,
                descriptor_set: descriptor_set.clone(),
                sources: sources.to_vec(),
                force,
                rules: rules.clone(),
                compatibility_for: protected(""),
                ..wire::SchemaRegister::default()
            };
        Ok((contracts.into_iter().map(registration), warnings))
    }
}

/// Extracts the type definitions from a request body: .proto files or a descriptor set.
fn definition(
    files: BTreeMap<String, String>,
    root: Option<String>,
    set: Option<String>,
) -> Result<Definition, Problem> {
    if let (Some(base64), true) = (&set, files.is_empty()) {
        let set = BASE64
            .decode(base64)
            .map_err(|error| invalid(format!("descriptor_set_base64: {error}")))?;
        return Ok(Definition::Descriptors(set));
    }

    if set.is_some() || files.is_empty() {
        return Err(invalid("set either files or descriptor_set_base64".to_owned()));
    }
    let root = match (root, files.len()) {
        (Some(root), _) if files.contains_key(&root) => root,
        (Some(root), _) => {
            return Err(invalid(format!("root is {root:?}, which is not one of the files")));
        }
        (None, 1) => files.keys().next().cloned().expect("there is one"),
        (None, _) => {
            return Err(invalid(
                "there are several files; set `root` to the one that has the type".to_owned(),
            ));
        }
    };
    Ok(Definition::Text { root, files })
}

/// Runs the compiler on another thread, so that it does not block other requests. It compiles one
/// contract at a time, because a large one takes a hundred times the memory of its text.
async fn compiling<T: Send + 'static>(
    state: &HttpState,
    memory_bytes: u64,
    work: impl FnOnce(&dyn ProtoText) -> Result<T, String> + Send + 'static,
) -> Result<T, Problem> {
    static COMPILER: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let proto_text = Arc::clone(&state.proto_text);
    let lock = COMPILER.lock().await;
    let permit = state.broker.budget().try_take_for_contract(memory_bytes).await?;
    let compile = move || {
        // Hold both until the compiler finishes, even if the client disconnects.
        let _held = (lock, permit);
        work(&*proto_text)
    };
    match tokio::task::spawn_blocking(compile).await {
        Ok(Ok(compiled)) => Ok(compiled),
        Ok(Err(why)) => Err(Problem::new(ErrorCode::SchemaInvalid, why)),
        Err(panic) => {
            tracing::error!(
                target: "qwerq_broker::http::api::candidate",
                %panic,
                "the compiler panicked on .proto source"
            );
            Err(Problem::new(ErrorCode::SchemaInvalid, "cannot compile the .proto source"))
        }
    }
}

fn only_message(compiled: &CompiledText) -> Result<String, Problem> {
    match &compiled.messages[..] {
        [only] => Ok(only.clone()),
        [] => Err(Problem::new(ErrorCode::TypeNotFound, "the file defines no message type")),
        several => Err(invalid(format!(
            "set `message_type` to one of its messages: {}",
            several.join(", ")
        ))),
    }
}

fn no_type() -> Problem {
    invalid(
        "message_type is missing: the full name of the message, such as shop.v1.Order".to_owned(),
    )
}

fn invalid(text: String) -> Problem {
    Problem::new(ErrorCode::InvalidArgument, text)
}
