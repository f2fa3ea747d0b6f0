//! `--compatibility-for`: selects which clients a new version must stay compatible with.

use clap::{Args, ValueEnum};
use qwerq::{Client, Error, Schema};
use qwerq_proto::wire::SchemaRegister;

use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, Clone, Copy, Args)]
pub(super) struct ProtectedArgs {
    /// Which breaking changes to refuse: all that the queue's compatibility rule forbids, or only
    /// those that affect a client seen in the last 30 days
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
        let compatibility_for =
            if self.compatibility_for == Protected::KnownClients { "known-clients" } else { "" }
                .to_owned();
        client
            .register_contract(&SchemaRegister {
                compatibility_for,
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
        match self.compatibility_for {
            Protected::KnownClients if !force => {
                client.activate_schema_for_known_clients(queue, version).await
            }
            _ => client.activate_schema(queue, version, force).await,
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
