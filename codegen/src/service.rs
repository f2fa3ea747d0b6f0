//! A service as queues: each rpc becomes the contract of a queue of its own that can be called.
//!
//! A call has one request and one reply, so rpcs that stream are left out; whoever asks is told
//! which.

use std::collections::BTreeMap;

use qwerq_proto::name;

use crate::{compile::Service, diagnostic::Diagnostic};

/// What a service becomes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServiceQueues {
    /// Sorted by queue; never empty.
    pub rpcs: Vec<RpcQueue>,
    /// The names of the rpcs that stream, in the order of the text.
    pub streaming: Vec<String>,
}

/// The queue of one rpc.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RpcQueue {
    /// Its name: `pricing.get_quote`.
    pub queue: String,
    /// Full name of the request type.
    pub message_type: String,
    /// Full name of the reply type.
    pub reply_type: String,
}

impl ServiceQueues {
    /// `GetQuote` of `shop.v1.Pricing` goes to `pricing.get_quote`, or to `<prefix>.get_quote`.
    ///
    /// # Errors
    /// When nothing is left, or two rpcs would share a queue, or one would have none.
    pub fn of(service: &Service, prefix: Option<&str>) -> Result<ServiceQueues, Diagnostic> {
        let prefix = prefix.map_or_else(|| service.queue_prefix(), str::to_owned);
        let mut rpcs: BTreeMap<String, RpcQueue> = BTreeMap::new();
        let (streaming, unary): (Vec<_>, Vec<_>) =
            service.methods.iter().partition(|method| method.streaming);
        for method in unary {
            let queue = method.queue(&prefix);
            if !name::is_valid(&queue) {
                return Err(Diagnostic::error(format!(
                    "rpc {} would go to {queue}, which is not a valid queue name",
                    method.name
                ))
                .help("choose another prefix"));
            }
            let rpc = RpcQueue {
                queue: queue.clone(),
                message_type: method.input.clone(),
                reply_type: method.output.clone(),
            };
            if rpcs.insert(queue.clone(), rpc).is_some() {
                return Err(Diagnostic::error(format!(
                    "two rpcs of {} would go to {queue}, {} among them",
                    service.name, method.name
                ))
                .help("rename one of them"));
            }
        }
        let streaming: Vec<String> =
            streaming.into_iter().map(|method| method.name.clone()).collect();
        match (rpcs.is_empty(), streaming.is_empty()) {
            (true, true) => Err(Diagnostic::error(format!(
                "{} has no rpcs, so there is nothing to register",
                service.name
            ))),
            (true, false) => Err(left_out(&service.name, &streaming)),
            (false, _) => Ok(ServiceQueues { rpcs: rpcs.into_values().collect(), streaming }),
        }
    }

    /// Says which rpcs of the service are left out, if any are.
    #[must_use]
    pub fn warning(&self, service: &str) -> Option<Diagnostic> {
        let is_whole = self.streaming.is_empty();
        (!is_whole).then(|| Diagnostic {
            severity: crate::diagnostic::Severity::Warning,
            ..left_out(service, &self.streaming)
        })
    }
}

fn left_out(service: &str, streaming: &[String]) -> Diagnostic {
    let (rpcs, verbs) = if streaming.len() == 1 {
        ("rpc", "streams, so it has")
    } else {
        ("rpcs", "stream, so they have")
    };
    Diagnostic::error(format!(
        "{rpcs} {} of {service} {verbs} no queue: a call has one request and one reply",
        streaming.join(", ")
    ))
    .help("publish what streams to a queue of its own")
}
