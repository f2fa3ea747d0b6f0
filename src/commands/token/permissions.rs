//! Permission flags for a new token.

use clap::Args;
use qwerq::TokenRight;

#[derive(Debug, Args)]
#[command(next_help_heading = "Queue permissions (* in a name is a wildcard)")]
pub(super) struct PermissionArgs {
    /// Publish messages
    #[arg(long, value_name = "QUEUE[,QUEUE...]", value_delimiter = ',')]
    publish: Vec<String>,
    /// Consume messages and settle them; with :GROUP only for that consumer group
    #[arg(long, value_name = "QUEUE[:GROUP][,...]", value_delimiter = ',')]
    consume: Vec<String>,
    /// Send requests
    #[arg(long, value_name = "QUEUE[,QUEUE...]", value_delimiter = ',')]
    call: Vec<String>,
    /// Answer requests
    #[arg(long, value_name = "QUEUE[,QUEUE...]", value_delimiter = ',')]
    serve: Vec<String>,
    /// View metrics, counts and problems, without payloads, headers, keys or error texts
    #[arg(long, value_name = "QUEUE[,QUEUE...]", value_delimiter = ',')]
    monitor: Vec<String>,
    /// Run `gen`, `gen verify` and `apply --check`, without reading messages; includes --monitor
    #[arg(long, value_name = "QUEUE[,QUEUE...]", value_delimiter = ',')]
    check: Vec<String>,
    /// View stored messages, dead letters, and why a message is waiting; includes --check
    #[arg(long, value_name = "QUEUE[,QUEUE...]", value_delimiter = ',')]
    look: Vec<String>,
    /// Register contracts, and choose the active version
    #[arg(long, value_name = "QUEUE[,QUEUE...]", value_delimiter = ',')]
    contract: Vec<String>,
    /// Create, change, purge and delete queues, consumer groups and dead letters; includes --look.
    /// With :GROUP, change only that consumer group
    #[arg(long, value_name = "QUEUE[:GROUP][,...]", value_delimiter = ',')]
    manage: Vec<String>,
    /// All permissions, including token and cluster management
    #[arg(long)]
    admin: bool,
}

impl PermissionArgs {
    pub(super) fn rights(self) -> Vec<TokenRight> {
        let admin = if self.admin { vec!["*".to_owned()] } else { Vec::new() };
        let given = [
            ("publish", self.publish),
            ("consume", self.consume),
            ("call", self.call),
            ("serve", self.serve),
            ("monitor", self.monitor),
            ("check", self.check),
            ("look", self.look),
            ("contract", self.contract),
            ("manage", self.manage),
            ("admin", admin),
        ];
        let rights = given
            .into_iter()
            .flat_map(|(right, queues)| queues.into_iter().map(move |queues| (right, queues)));
        rights.map(|(right, queues)| TokenRight { right: right.to_owned(), queues }).collect()
    }
}
