//! `--compatibility-for`: selects which clients a new version must stay compatible with.

use clap::{Args, ValueEnum};
use qwerq::{Client, Error, Schema};
use qwerq_proto::wire::{SchemaRegister, SchemaSelect};

use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, Clone, Copy, Args)]
pub(super) struct ProtectedArgs {
    /// Which breaking changes to refuse: those that harm a client seen in the last 30 days, stored
    /// messages or schedules, and those that the queue's compatibility rule forbids, or only the former
    #[arg(long, value_enum, value_name = "WHOM", default_value_t)]
    compatibility_for: Protected,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
enum Protected {
    #[default]
    Everybody,
    KnownClients,
}

impl ProtectedArgs {
    pub(super) async fn register(
        self,
        client: &Client,
        schema: SchemaRegister,
        rules: Option<&str>,
    ) -> Result<Schema, Error> {
        client
            .register_contract(&SchemaRegister {
                compatibility_for: self.word(),
                rules: rules.unwrap_or_default().to_owned(),
                ..schema
            })
            .await
    }

    pub(super) async fn activate(
        self,
        client: &Client,
        queue: &str,
        version: u32,
        force: bool,
    ) -> Result<Schema, Error> {
        let queue = queue.to_owned();
        let select = SchemaSelect { queue, version, force, compatibility_for: self.word() };
        client.activate_contract(&select).await
    }

    fn word(self) -> String {
        match self.compatibility_for {
            Protected::Everybody => "everybody".to_owned(),
            Protected::KnownClients => "known-clients".to_owned(),
        }
    }
}

/// Prints the known clients that a version was checked against, or why the queue's rule applied
/// instead.
pub(super) fn print(checked: &Schema, output: &mut Output) -> Result<(), Failure> {
    if !checked.trusted.is_empty() {
        output.line(format!(
            "{} refuses it; no known client breaks: {}",
            checked.compatibility,
            checked.trusted.join(", ")
        ))?;
    }
    if !checked.untrusted_because.is_empty() {
        output.line(format!(
            "{} decides, not the known clients: {}",
            checked.compatibility, checked.untrusted_because
        ))?;
    }
    Ok(())
}
