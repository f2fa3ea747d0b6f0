//! Reads and records which of a broker's queues are job types.

use std::collections::BTreeSet;

use qwerq::{Client, ErrorCode, SchemaVersion};
use qwerq_codegen::routers::Routers;
use qwerq_proto::{router, wire};

use crate::failure::Failure;
use crate::output;

/// Returns the job types among `versions`.
pub(crate) fn of_broker(versions: &[SchemaVersion]) -> Routers {
    let job = |version: &SchemaVersion| {
        let service = &version.router;
        let is_job = version.reply_type.is_empty() && router::is_valid(&version.queue, service);
        is_job.then(|| (version.queue.clone(), service.clone()))
    };
    versions.iter().filter_map(job).collect()
}

/// Labels the queues of `jobs`, whose contracts are registered. The queues work without the label,
/// so a missing permission only causes a warning.
pub(crate) async fn record(client: &Client, jobs: &Routers) -> Result<(), Failure> {
    if jobs.is_empty() {
        return Ok(());
    }
    let mut warnings = BTreeSet::new();
    let recorded = of_broker(&client.list_schemas().await?);
    for (queue, service) in
        jobs.iter().filter(|(queue, service)| recorded.get(*queue) != Some(*service))
    {
        let label = wire::Header { name: router::LABEL.to_owned(), value: service.clone() };
        let removed = vec![router::FORMER_LABEL.to_owned()];
        let Err(error) = client.update_labels(queue, vec![label], removed).await else { continue };
        let why = match error.code() {
            Some(ErrorCode::Forbidden) => "the token lacks the `manage` permission",
            _ => return Err(error.into()),
        };
        warnings.insert(format!("warning: cannot record the job types of {service}: {why}"));
    }
    warnings.iter().for_each(output::note);
    Ok(())
}

/// Returns whether two queue names have the same router prefix.
pub(super) fn are_siblings(a: &str, b: &str) -> bool {
    router::split(a).zip(router::split(b)).is_some_and(|(a, b)| a.0 == b.0)
}
