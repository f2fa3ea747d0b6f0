//! The view of each job router: a struct of typed queues and an interface of handlers.

use qwerq_sdk_templates::go::{JobView, RouterView};

use super::{clients::member_name, strict::ClientType};
use crate::{
    ir::{
        ClientModel,
        routers::{Job, Router},
    },
    settings::Settings,
};

/// Builds the views. `types` has the Go types of each member's message and result.
pub(super) fn view(
    model: &ClientModel<'_>,
    types: &[(String, Option<String>)],
    settings: &Settings,
) -> Vec<RouterView> {
    let job = |job: &Job| {
        let member = &model.members[job.member];
        let (message, result) = &types[job.member];
        let client = ClientType::of(member, settings);
        let (register, returns) = match result {
            Some(result) => ("ProcessHandler", format!("({result}, error)")),
            None => ("Handler", "error".to_owned()),
        };
        JobView {
            name: member_name(&job.words),
            member: member_name(&member.words),
            queue: member.contract.queue.clone(),
            client: client.field_type(message, result.as_deref()),
            body: client.subset.unwrap_or_else(|| message.clone()),
            returns,
            register,
        }
    };
    let router = |router: &Router<'_>| RouterView {
        name: member_name(&router.words),
        service: router.service.to_owned(),
        jobs: router.jobs.iter().map(job).collect(),
    };
    model.routers.iter().map(router).collect()
}
