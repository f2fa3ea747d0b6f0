//! `gen push`: registers a repository's contracts with the broker, all or none.

use clap::Args;
use qwerq::Schema;
use qwerq_codegen::config::Config;
use qwerq_codegen::routers::Routers;
use qwerq_proto::wire;

use super::emission::Emission;
use super::folder_locks::FolderLocks;
use super::plan::{self, Plan};
use super::{ConfigArgs, ForceArgs, failure, inference, repository, routers};
use crate::broker::{self, BrokerArgs};
use crate::commands::contract::print_findings;
use crate::failure::Failure;
use crate::output::Output;

/// The value of the option `mode` for a stream.
const STREAM: &str = "stream";

#[derive(Debug, Args)]
pub(super) struct PushArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// Register nothing; fail if the broker would refuse a contract
    #[arg(long)]
    check: bool,
    /// Write the version numbers assigned by the broker into qwerq.lock and the generated code
    #[arg(long, conflicts_with = "check")]
    record: bool,
    #[command(flatten)]
    force: ForceArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) fn run(args: &PushArgs) -> Result<(), Failure> {
    let plan = Plan::of_config(&plan::config(&args.config.config)?, true)?;
    if !plan.is_schema_first() {
        let failure = Failure::usage(format!(
            "{} names no directory of .proto files",
            args.config.config.display()
        ));
        return Err(failure.next_step(
            "set `from = \"proto\"`, and give each queue its message with `[[queue]]`",
        ));
    }

    inference::warn_of_drift(&args.config.config);
    let mut contracts = plan.contracts(&args.broker)?;
    args.force.check(contracts.sources.keys())?;
    let forced = |candidate: wire::SchemaRegister| wire::SchemaRegister {
        force: args.force.queues.contains(&candidate.queue),
        ..candidate
    };
    let candidates = contracts.candidates().into_iter().map(forced).collect();
    let files = repository::read(&args.config.config).map_err(|found| failure(&found))?.files;
    let (jobs, _) = contracts.own_and_foreign_jobs();
    let registered = broker::block_on(push(args, candidates, &files, &jobs))?;
    if args.record {
        for contract in &mut contracts.contracts {
            // Record a version number only if the broker has exactly this fingerprint.
            let number = registered.iter().find(|Schema { version, .. }| {
                version.queue == contract.queue && version.fingerprint == contract.fingerprint[..]
            });
            contract.version = number.map_or(contract.version, |schema| schema.version.version);
        }
        let mut locks = FolderLocks::acquire(&plan);
        Emission::compile(&plan, &contracts, false)?.write(&mut locks, Output::stdout())?;
    }
    Ok(())
}

/// Checks all contracts with a dry run, and then registers them.
async fn push(
    args: &PushArgs,
    candidates: Vec<wire::SchemaRegister>,
    files: &[Config],
    jobs: &Routers,
) -> Result<Vec<Schema>, Failure> {
    let client = args.broker.connect().await?;
    let mut output = Output::stdout();
    let mut refused = Vec::new();
    let mut allowed = Vec::new();
    for candidate in &candidates {
        let checked = client
            .register_contract(&wire::SchemaRegister { dry_run: true, ..candidate.clone() })
            .await;
        let checked = checked.map_err(|error| broker::failure(error, Some(&candidate.queue)))?;
        if checked.refused && !candidate.force {
            print_findings(&checked.findings, &mut output)?;
            refused.push(format!("{}: breaks the rule {}", candidate.queue, checked.compatibility));
        }
        allowed.push(checked);
    }

    if !refused.is_empty() {
        output.flush()?;
        let failure = refused.into_iter().fold(
            Failure::failed("the broker would refuse it; nothing is registered"),
            Failure::context,
        );
        return Err(failure.next_step(
            "follow the `instead` suggestion, or name the queue with `--force QUEUE` if no \
             remaining client is affected",
        ));
    }

    if !args.check {
        create_streams(&client, &allowed, files, jobs).await?;
    }
    let registered = if args.check { allowed } else { register(&client, candidates).await? };
    for schema in &registered {
        let version = &schema.version;
        let verb = if args.check { "would be" } else { "is" };
        let news = if schema.existed { "known" } else { "new" };
        output.line(format!(
            "{}: {} {verb} version {} ({news})",
            version.queue, version.message_type, version.version
        ))?;
        print_findings(&schema.findings, &mut output)?;
    }

    output.flush()?;
    if !args.check {
        routers::record(&client, jobs).await?;
    }
    routers::warn_of_removed(&client, jobs).await?;
    client.close().await?;
    Ok(registered)
}

/// Creates the declared streams. Otherwise registering the first contract would create the queue
/// with the broker's default mode.
async fn create_streams(
    client: &qwerq::Client,
    checked: &[Schema],
    files: &[Config],
    jobs: &Routers,
) -> Result<(), Failure> {
    for schema in checked.iter().filter(|schema| !schema.existed && schema.version.version == 1) {
        let queue = schema.version.queue.as_str();
        if is_stream(files, queue, jobs.contains_key(queue))
            && client.queue_info(queue).await.is_err()
        {
            let options = wire::QueueOptions {
                mode: Some(STREAM.to_owned()),
                ..wire::QueueOptions::default()
            };
            let why = format!(
                "{queue} must be created as a stream before it gets its first contract; nothing \
                 is registered"
            );
            client
                .create_queue(queue, options)
                .await
                .map_err(|error| broker::failure(error, Some(queue)).context(why))?;
        }
    }
    Ok(())
}

fn is_stream(files: &[Config], queue: &str, is_job: bool) -> bool {
    let tables = files
        .iter()
        .flat_map(Config::queues)
        .filter(|table| table.name.as_ref().is_some_and(|name| name.get_ref() == queue));
    let router = files.iter().find_map(|file| file.router_table(queue)).filter(|_| is_job);
    let mut options = tables.chain(router).flat_map(|table| &table.options);
    options
        .find(|(option, _)| option.name == "mode")
        .is_some_and(|(_, mode)| mode.get_ref() == STREAM)
}

async fn register(
    client: &qwerq::Client,
    candidates: Vec<wire::SchemaRegister>,
) -> Result<Vec<Schema>, Failure> {
    let mut registered = Vec::with_capacity(candidates.len());
    for candidate in candidates {
        let queue = candidate.queue.clone();
        registered.push(
            client
                .register_contract(&candidate)
                .await
                .map_err(|error| broker::failure(error, Some(&queue)))?,
        );
    }
    Ok(registered)
}
