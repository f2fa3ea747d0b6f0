//! Applies qwerq.toml for `qwer-q dev`, like `apply --prune` with `--force` and `--take-over` for
//! every queue.

use std::path::Path;

use super::force::Force;
use super::plan::{Run, TakeOver};
use super::registry::Registry;
use super::report::Report;
use crate::broker::downloads::Downloads;
use crate::broker::{self, BrokerArgs};
use crate::commands::r#gen::inference::RequiredFields;
use crate::commands::r#gen::repository;
use crate::failure::Failure;

/// Makes the development broker match `config`. Breaking changes are accepted with a warning.
pub(crate) fn run(config: &Path, broker: &BrokerArgs) -> Result<(), Failure> {
    // A project that only uses the queues of others has nothing to apply.
    let repository = repository::read(config);
    if repository.is_ok_and(|it| it.files.iter().all(|file| file.queues().is_empty())) {
        return Ok(());
    }

    let mut report = Report::in_development(config, broker);
    let queues = super::read(config, &mut report)?;
    let all = ["*".to_owned()];
    broker::block_on(async {
        let client = broker.connect_with(qwerq::Reveal::IfPermitted).await?;
        let required = RequiredFields::new();
        let downloads = Downloads::with_sources(&client);
        let run = Run {
            forced: Force(&all),
            take_over: TakeOver(&all),
            prunes: true,
            is_development: true,
            ..Run::new(Registry::Live(&downloads), &required)
        };
        super::apply(broker, &client, &run, &queues, &mut report).await
    })
}
