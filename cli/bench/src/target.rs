//! The broker that a scenario talks to: started by the bench, or named by `--broker`.

use std::path::PathBuf;

use qwerq::{Client, QueueOptions, Reconnect};
use qwerq_proto::secret::Secret;

use crate::process::BrokerProcess;
use qwerq_cli_support::broker::http;
use qwerq_cli_support::failure::Failure;

/// A broker's addresses and credentials.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    /// The `host:port` address for clients.
    pub(crate) address: String,
    /// The `host:port` address for HTTP, if it is known.
    pub(crate) http_address: Option<String>,
    pub(crate) token: Option<Secret>,
    /// PEM file with the CA to trust instead of the system's CAs.
    pub(crate) tls_ca: Option<PathBuf>,
}

impl Target {
    /// A broker that the bench has started.
    pub(crate) fn of(broker: &BrokerProcess) -> Target {
        Target {
            address: broker.address(),
            http_address: Some(broker.http_address()),
            token: None,
            tls_ca: None,
        }
    }

    /// Opens a connection with at most `window` publishes in flight.
    pub(crate) async fn connect(&self, window: usize) -> Result<Client, Failure> {
        let builder = Client::builder(&*self.address)
            .name("qwer-q bench")
            .allow_older_broker()
            .log_to_stderr(false)
            .version(env!("CARGO_PKG_VERSION"))
            .publish_window(window)
            .reconnect(Reconnect::never());
        let builder = builder.token(self.token.as_ref().map_or("", Secret::expose));
        let builder = match &self.tls_ca {
            Some(file) => builder.tls_ca(file),
            None => builder,
        };
        Ok(builder.connect().await?)
    }

    /// Creates an empty queue with limits that no scenario can reach.
    pub(crate) async fn fresh_queue(&self, client: &Client, name: &str) -> Result<(), Failure> {
        self.drop_queue(client, name).await?;
        let options = QueueOptions {
            max_messages: Some(1 << 40),
            max_bytes: Some(1 << 50),
            ..QueueOptions::default()
        };
        client.create_queue(name, options).await?;
        Ok(())
    }

    pub(crate) async fn drop_queue(&self, client: &Client, name: &str) -> Result<(), Failure> {
        match client.delete_queue(name).await {
            Err(error) if error.code() != Some(qwerq_proto::ErrorCode::QueueNotFound) => {
                Err(error.into())
            }
            _ => Ok(()),
        }
    }

    /// Forces a checkpoint and waits for it, by starting a backup and abandoning it.
    pub(crate) async fn checkpoint(&self) -> Result<(), Failure> {
        let client = self.connect(1).await?;
        client.backup_part(0).await?;
        Ok(client.close().await?)
    }

    /// Returns the number of journal commits so far, if the broker reports it.
    pub(crate) fn commits(&self) -> Option<f64> {
        let metrics = http::get(self.http_address.as_deref()?, "/metrics").ok()?;
        sample(&metrics.body, "qwerq_journal_batch_entries_count")
    }

    /// Returns the number of checkpoints so far, if the broker reports it.
    pub(crate) fn checkpoints(&self) -> Option<f64> {
        let metrics = http::get(self.http_address.as_deref()?, "/metrics").ok()?;
        sample(&metrics.body, "qwerq_checkpoint_seconds_count")
    }
}

/// The value of a metric without labels.
fn sample(text: &str, name: &str) -> Option<f64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
    line.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::sample;

    #[test]
    fn a_metric_is_found_by_its_whole_name() {
        let text = "# HELP a b\n# TYPE a counter\na_b 3\na 12\n";
        assert_eq!(sample(text, "a"), Some(12.0));
        assert_eq!(sample(text, "b"), None);
    }
}
