//! Drafts a service for each trait with `#[qwerq::service]` or `#[qwerq::jobs]`.
//!
//! A trait may also describe a contract that exists already: a queue with `reply`, a service in
//! another file, or another project's service. Those are left alone.

use heck::{ToSnakeCase, ToUpperCamelCase};

use super::item::{Attributes, Body, Item, Method, NAME, RustType};
use super::paths::Resolved;
use super::{Drafter, JOBS, SERVICE, has_other_lock, skip_reason};
use crate::descriptor::qualified;
use crate::infer::models::draft::{DraftRpc, DraftService, Element, Label, plain_scalar};
use crate::infer::models::outline::DeclaredService;
use crate::infer::models::project::Project;
use crate::infer::models::project::ServiceTable;
use crate::infer::names::is_identifier;

const IF_FOREIGN: &str = "If another project owns the service, name its queues in qwerq.toml";

/// The jobs whose methods end in `_job`, as `#[qwerq::jobs]` requires. A router has its own
/// `pause`, for example.
const RESERVED_JOBS: [&str; 9] =
    ["pause", "resume", "counts", "implement", "queues", "new", "self", "super", "crate"];

/// The methods of all traits with one attribute and name. A caller's trait may have only some.
struct Methods<'a> {
    /// The name in the attribute, with which the names of the queues begin.
    prefix: &'a str,
    is_router: bool,
    /// The first of the traits.
    item: &'a Item,
    /// Each method with its trait.
    all: Vec<(&'a Item, &'a Method)>,
}

impl Methods<'_> {
    fn queue(&self, method: &Method) -> String {
        format!("{}.{}", self.prefix, method.name)
    }

    /// Returns the one of `rpcs` that `method` implements.
    fn rpc_of<'r>(&self, method: &Method, rpcs: &[&'r str]) -> Option<&'r str> {
        let find = |name: &str| rpcs.iter().copied().find(|rpc| rpc.to_snake_case() == name);
        let is_reserved = |job: &&str| self.is_router && RESERVED_JOBS.contains(job);
        let job = method.name.strip_suffix("_job").filter(is_reserved);
        find(&method.name).or_else(|| find(job?))
    }
}

/// Returns the attribute that makes a trait a service or a router.
pub(super) fn trait_macro(item: &Item) -> Option<&'static str> {
    [SERVICE, JOBS].into_iter().find(|name| item.attributes.has(name, ""))
}

impl<'a> Drafter<'a> {
    /// Drafts the services. The queues must be drafted first, since they take precedence.
    pub(super) fn add_services(&mut self) {
        for methods in self.methods_by_service() {
            self.add_service(methods);
        }

        for item in &self.sources.hidden {
            let prefix = trait_macro(item).and_then(|name| item.attributes.get(name, NAME));
            if prefix.is_some_and(|prefix| !self.project.has_queues_of(prefix)) {
                let message = format!(
                    "skipped the trait `{}`, which is inside a macro or an inner block",
                    item.name
                );
                let help = "move it to a module, or write its service yourself";
                self.warn_of_omission(item, message, help);
            }
        }
    }

    fn methods_by_service(&self) -> Vec<Methods<'a>> {
        let mut services: Vec<Methods<'a>> = Vec::new();
        for item in &self.sources.items {
            let (Some(attribute), Body::Trait(methods)) = (trait_macro(item), &item.body) else {
                continue;
            };
            // The macro reports a missing name.
            let Some(prefix) = item.attributes.get(attribute, NAME) else { continue };
            if self.has_other_lock(item, attribute) {
                continue;
            }

            let methods = methods.iter().map(|method| (item, method));
            let is_router = attribute == JOBS;
            match services.iter_mut().find(|it| it.prefix == prefix && it.is_router == is_router) {
                Some(service) => service.all.extend(methods),
                None => services.push(Methods { prefix, is_router, item, all: methods.collect() }),
            }
        }
        services
    }

    /// Returns whether the macro checks a trait against another project's lock.
    fn has_other_lock(&self, item: &Item, attribute: &str) -> bool {
        if item.attributes.has(attribute, "schema") {
            return has_other_lock(item, attribute, self.sources, self.project);
        }
        self.project.has_nearer_lock(&self.sources.modules[item.module].crate_folder())
    }

    fn add_service(&mut self, mut methods: Methods<'a>) {
        let tables = self.project.service_tables(methods.prefix);
        let table = tables.iter().find(|table| table.is_router == methods.is_router);
        let table = table.or(tables.first()).copied();
        if table.is_none() && self.is_foreign_service(&methods) {
            return;
        }

        self.keep_own_methods(&mut methods, table);
        if methods.all.is_empty() {
            return;
        }
        if table.is_none() && self.skips_borrowed_types(&methods) {
            return;
        }

        let name = match &table {
            Some(table) => self.declared_name(&methods, table),
            None => self.new_name(&methods),
        };
        let Some(name) = name else { return };

        let declared = self.outline.services.get(&name);
        let service = DraftService {
            full_name: qualified(&self.outline.package, &name),
            name,
            doc: methods.item.attributes.doc.clone(),
            prefix: methods.prefix.to_owned(),
            is_router: methods.is_router,
            rpcs: self.rpcs(&methods, declared),
        };
        if declared.is_some() || !service.rpcs.is_empty() {
            self.draft.services.push(service);
        }
    }

    /// Returns whether a service without a table belongs to another project.
    fn is_foreign_service(&self, methods: &Methods<'a>) -> bool {
        if methods.is_router && self.project.is_foreign(methods.prefix) {
            return true;
        }
        methods.all.iter().any(|(_, method)| {
            let queue = methods.queue(method);
            let is_foreign =
                self.project.is_foreign(&queue) || self.project.is_named_by_an_output(&queue);
            is_foreign && !self.has_own_table(&queue)
        })
    }

    /// Drops the methods whose queues get their contracts elsewhere, and a caller's copy of a
    /// method that another trait has with complete types.
    fn keep_own_methods(&mut self, methods: &mut Methods<'a>, table: Option<ServiceTable<'a>>) {
        let all = std::mem::take(&mut methods.all);
        for &(item, method) in &all {
            let queue = methods.queue(method);
            let service = self.project.service_of(&queue);
            if self.has_own_table(&queue) {
                if methods.is_router && service.is_none() {
                    let message = format!(
                        "skipped the job `{}::{}`, because `{queue}` is a separate queue",
                        item.name, method.name
                    );
                    let help = "use `#[qwerq::message]` on its type, and remove `message` from \
                        its table";
                    self.warn_of_omission(item, message, help);
                }
                continue;
            }

            let is_elsewhere = match service {
                Some(service) => table.is_some_and(|table| table.service != service),
                // A router's table for one job type can look like a reference.
                None => !methods.is_router && self.project.refers_to(&queue),
            };
            let is_original = |(item, other): &(&Item, &Method)| {
                other.name == method.name && self.borrowed_type(item, other).is_none()
            };
            let is_copy = self.borrowed_type(item, method).is_some() && all.iter().any(is_original);
            if !is_elsewhere && !is_copy {
                methods.all.push((item, method));
            }
        }
    }

    /// Warns and returns `true` if the trait of a new service looks like a caller's.
    fn skips_borrowed_types(&mut self, methods: &Methods<'a>) -> bool {
        for &(item, method) in &methods.all {
            if let Some(ty) = self.borrowed_type(item, method) {
                let message = format!(
                    "skipped the trait `{}`, because `{}` is a subset, or part of another contract",
                    item.name, ty.path
                );
                let help = format!("use a complete type of this project. {IF_FOREIGN}");
                self.warn_of_omission(item, message, &help);
                return true;
            }
        }
        false
    }

    /// Returns a method's request or reply, if that type does not define its message.
    fn borrowed_type<'m>(&self, item: &Item, method: &'m Method) -> Option<&'m RustType> {
        [&method.request, &method.reply].into_iter().find(|ty| self.is_defined_elsewhere(item, ty))
    }

    fn is_defined_elsewhere(&self, item: &Item, ty: &RustType) -> bool {
        match self.sources.resolve(item.module, &ty.path) {
            Resolved::Item(message) => skip_reason(message, self.sources, self.project).is_some(),
            Resolved::External(_) => false,
        }
    }

    /// Returns whether a queue has a contract apart from any service, as with `reply`.
    fn has_own_table(&self, queue: &str) -> bool {
        self.project.declared_type(queue, "message").is_some()
            || self.draft.queues.iter().any(|drafted| drafted.name == queue)
    }

    /// Returns the name of the service that a table declares, if it belongs in this file.
    fn declared_name(&mut self, methods: &Methods<'a>, table: &ServiceTable<'a>) -> Option<String> {
        let ServiceTable { service, is_router } = *table;
        if is_router != methods.is_router {
            let (declared, needed) =
                if is_router { ("jobs", "service") } else { ("service", "jobs") };
            let message = format!(
                "skipped the trait `{}`, because qwerq.toml declares `{service}` with `{declared}`",
                methods.item.name
            );
            let help = format!("write `{needed}` there, or use `#[qwerq::{declared}]`");
            self.warn_of_omission(methods.item, message, &help);
            return None;
        }

        let Some(other) = self.project.other_services.get(service) else {
            let name = self.outline.path_in_package(service)?;
            return is_identifier(name).then(|| name.to_owned());
        };
        let rpcs: Vec<&str> = other.rpcs.iter().map(String::as_str).collect();
        for (item, method) in &methods.all {
            if methods.rpc_of(method, &rpcs).is_none() {
                let message = format!(
                    "skipped the method `{}::{}`, because `{service}` is defined in {}",
                    item.name, method.name, other.file
                );
                self.warn_of_omission(item, message, "add its rpc to that file");
            }
        }
        None
    }

    /// Chooses the name of a service that has no table yet.
    fn new_name(&mut self, methods: &Methods<'a>) -> Option<String> {
        let Methods { prefix, item, .. } = *methods;
        if !qwerq_proto::name::is_valid(prefix) {
            let help = "use letters, digits, `.`, `_` and `-`, as in `pricing`".to_owned();
            self.report(item, format!("`{prefix}` is not a valid service name"), help);
            return None;
        }

        if let Some((service, other)) = self.project.undeclared_service(prefix) {
            let key = if methods.is_router { "jobs" } else { "service" };
            let message = format!(
                "skipped the trait `{}`, because {} has `{service}`",
                item.name, other.file
            );
            let help = format!("declare it in a [[queue]] table, with `{key} = \"{service}\"`");
            self.warn_of_omission(item, message, &help);
            return None;
        }

        let mut name = prefix.to_upper_camel_case();
        if !is_identifier(&name) {
            name.insert_str(0, "Service");
        }
        while self.is_taken(&name) {
            name += "Service";
        }
        Some(name)
    }

    fn is_taken(&self, name: &str) -> bool {
        let full_name = qualified(&self.outline.package, name);
        let is_message =
            |item: &Item| super::macro_name(item).is_some() && self.full_name(item) == full_name;
        self.outline.types.contains_key(name)
            || self.sources.items.iter().any(is_message)
            || self.draft.services.iter().any(|service| service.name == name)
            || self.project.uses_name(&full_name)
    }

    fn rpcs(&mut self, methods: &Methods<'a>, declared: Option<&DeclaredService>) -> Vec<DraftRpc> {
        let existing: Vec<&str> =
            declared.iter().flat_map(|service| &service.rpcs).map(|rpc| &*rpc.name).collect();
        let is_handwritten = declared.is_some_and(|service| !service.is_inferred);

        let mut rpcs: Vec<DraftRpc> = Vec::new();
        for &(item, method) in &methods.all {
            let old_name = methods.rpc_of(method, &existing);
            let Some(name) = old_name.map(str::to_owned).or_else(|| rpc_name(&method.name)) else {
                let message = format!("`{}::{}` cannot be an rpc", item.name, method.name);
                self.report_method(item, message, "give it an ASCII name in snake case");
                continue;
            };
            if rpcs.iter().any(|rpc| rpc.name == name) || (is_handwritten && old_name.is_some()) {
                continue;
            }

            let types = match self.rpc_types(item, method) {
                Ok(types) => Some(types),
                // The user may have written an rpc whose types are not in the sources.
                Err(_) if old_name.is_some() => None,
                Err(reason) => {
                    let message = format!("`{}::{}`: {reason}", item.name, method.name);
                    let help = format!(
                        "use a `#[qwerq::message]` struct from the sources, or write the rpc in a \
                         .proto file. {IF_FOREIGN}"
                    );
                    self.report_method(item, message, &help);
                    continue;
                }
            };
            rpcs.push(DraftRpc { name, doc: method.doc.clone(), types });
        }
        rpcs
    }

    /// A draft that is only printed has no project, so it cannot tell whether the rpc exists.
    fn report_method(&mut self, item: &Item, message: String, help: &str) {
        if self.project.is_empty() {
            self.warn_of_omission(item, message, help);
        } else {
            self.report(item, message, help.to_owned());
        }
    }

    /// Returns the request and the reply, or the reason why one has no protobuf type.
    fn rpc_types(&mut self, item: &'a Item, method: &Method) -> Result<[Element; 2], String> {
        Ok([self.message_type(item, &method.request)?, self.message_type(item, &method.reply)?])
    }

    fn message_type(&mut self, item: &'a Item, ty: &RustType) -> Result<Element, String> {
        let mapped = self.field_type(item, ty, &Attributes::default()).map_err(|it| it.reason)?;
        if mapped.label == Label::Plain && plain_scalar(mapped.element.name()).is_none() {
            return Ok(mapped.element);
        }
        Err(format!("`{}` is not a message, as a request or reply must be", ty.path))
    }
}

/// Returns the name of an rpc whose queue is named after `method`, such as `FindTeam`.
fn rpc_name(method: &str) -> Option<String> {
    let words: Vec<String> = method.split('_').map(str::to_upper_camel_case).collect();
    // `Step2` would have the queue `step2`, so `step_2` keeps its underscore.
    let candidates = [words.concat(), words.join("_")];
    candidates.into_iter().find(|name| is_identifier(name) && name.to_snake_case() == method)
}

/// Returns the full name that a table declares for a trait's service, unless a file defines it.
pub(super) fn declared_name<'p>(item: &Item, project: &'p Project) -> Option<&'p str> {
    let prefix = item.attributes.get(trait_macro(item)?, NAME)?;
    let mut names = project.service_tables(prefix).into_iter().map(|table| table.service);
    names.find(|name| !project.other_services.contains_key(*name))
}
