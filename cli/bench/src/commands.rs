//! The scenario `commands`: the rates of `peek`, `queue dump`, `queue load` and `consume`. They are
//! compiled without optimisation, so a little work in the wrong crate halves them.

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use crate::compare::Values;
use crate::load::Until;
use crate::process::{BrokerProcess, Launch};
use crate::scenario::{Bench, contract_word};
use crate::target::Target;
use qwerq_cli_support::failure::Failure;

/// The default size of the backlog.
const MESSAGES: u64 = 50_000;

impl Bench {
    /// Runs the commands of `launch`'s binary on a backlog. Their output goes to files.
    pub(crate) async fn commands(&self, launch: &Launch) -> Result<Values, Failure> {
        let messages = match self.load.until {
            Until::Messages(messages) => messages,
            Until::Elapsed(_) => MESSAGES,
        };
        let contract = self.contracts.contains(&true);
        let broker = BrokerProcess::start(launch)?;
        let target = Target::of(&broker);
        let backlog = self.backlog(messages, None);
        backlog.prepare(&target, &self.sample, contract).await?;
        self.store(&target, &backlog).await?;

        let folder = launch.data_directory()?;
        let queue = &backlog.queue_names()[0];
        let mut values = Values::new();
        for (name, line, input) in [
            ("peek", format!("peek {queue} --count {messages}"), None),
            ("dump", format!("queue dump {queue}"), None),
            ("consume", format!("consume {queue} --count {messages}"), None),
            ("load", format!("queue load {queue}"), Some("dump")),
        ] {
            let mut command = Command::new(&launch.binary);
            // The user's token and TLS settings are not for this broker.
            command.env_clear().args(line.split(' ')).args(["--broker", &broker.address()]);
            let input = input.map(|name| folder.path().join(name));
            let seconds = time(&mut command, input.as_deref(), &folder.path().join(name))
                .map_err(|error| Failure::failed(format!("`qwer-q {line}` failed: {error}")))?;
            let name = format!("commands.{name}.{}.per_s", contract_word(contract));
            values.push((name, messages as f64 / seconds, "msg/s"));
        }
        Ok(values)
    }
}

/// Runs a command with these files as stdin and stdout, and returns its seconds.
fn time(command: &mut Command, input: Option<&Path>, output: &Path) -> std::io::Result<f64> {
    let input = input.map(File::open).transpose()?;
    command.stdin(input.map_or_else(Stdio::null, Stdio::from)).stdout(File::create(output)?);

    let started = Instant::now();
    let ended = command.output()?;
    if !ended.status.success() {
        return Err(std::io::Error::other(String::from_utf8_lossy(&ended.stderr).trim()));
    }
    Ok(started.elapsed().as_secs_f64())
}
