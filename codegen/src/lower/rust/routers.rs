//! The view of each job router: a struct with typed queues and a trait of handlers.

use qwerq_sdk_templates::rust::{JobView, RouterView};

use super::{clients::accessor, ident};
use crate::{
    ir::{
        ClientModel,
        clients::Member,
        routers::{Job, Router},
    },
    settings::Settings,
};

/// Builds the views, with the types as `path` writes them.
pub(super) fn view(
    model: &ClientModel<'_>,
    path: &dyn Fn(&str) -> String,
    settings: &Settings,
) -> Vec<RouterView> {
    let job = |job: &Job| {
        let member @ Member { contract, words } = &model.members[job.member];
        let method = ident::snake(&job.words);
        let prefix = if job.words.starts_with(char::is_numeric) { "JOB_" } else { "" };
        JobView {
            accessor: accessor(&method, member, path, settings),
            method,
            constant: format!("{prefix}{}", job.words.to_uppercase()),
            queue: contract.queue.clone(),
            contract: ident::camel(words),
            message: path(&contract.message_type),
            result: contract.result_type.as_deref().map_or_else(|| "()".to_owned(), path),
            register: if contract.result_type.is_some() { "process" } else { "handle" },
        }
    };
    let router = |router: &Router<'_>| RouterView {
        service: router.service.to_owned(),
        method: ident::snake(&router.words),
        class: ident::camel(&format!("{}_router", router.words)),
        handlers: ident::camel(&format!("{}_handlers", router.words)),
        has_error_type: settings.router_error_type,
        error: if settings.router_error_type { "Self::Error" } else { "::qwerq::Failure" },
        jobs: router.jobs.iter().map(job).collect(),
    };
    model.routers.iter().map(router).collect()
}
