//! Maps each RPC of a service to its own queue, for calls or for jobs.
//!
//! A call has one request and one reply, so streaming RPCs are skipped and reported to the caller.

use std::collections::BTreeMap;

use heck::ToSnakeCase;
use prost::Message;
use prost_types::FileDescriptorSet;
use qwerq_proto::name;

use crate::{compile::Service, descriptor::qualified, diagnostic::Diagnostic};

/// The queues derived from a service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServiceQueues {
    /// The queue for each unary RPC, sorted by name. Never empty.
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
    /// Maps RPCs to queues. For example, `GetQuote` in `shop.v1.Pricing` becomes
    /// `pricing.get_quote`, or `<prefix>.get_quote`.
    ///
    /// # Errors
    /// Fails if there are no unary RPCs, two RPCs map to the same queue, or a queue name is
    /// invalid.
    pub fn of(service: &Service, prefix: Option<&str>) -> Result<ServiceQueues, Diagnostic> {
        let prefix = prefix.map_or_else(|| service.queue_prefix(), str::to_owned);
        let mut rpcs: BTreeMap<String, RpcQueue> = BTreeMap::new();
        let (streaming, unary): (Vec<_>, Vec<_>) =
            service.methods.iter().partition(|method| method.streaming);
        for method in unary {
            let queue = method.queue(&prefix);
            if !name::is_valid(&queue) {
                return Err(Diagnostic::error(format!(
                    "rpc {} maps to {queue}, which is not a valid queue name",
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
                    "two rpcs of {} map to the queue {queue}, including {}",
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

    /// Returns a warning that lists the skipped streaming RPCs, if any.
    #[must_use]
    pub fn warning(&self, service: &str) -> Option<Diagnostic> {
        let is_whole = self.streaming.is_empty();
        (!is_whole).then(|| Diagnostic {
            severity: crate::diagnostic::Severity::Warning,
            ..left_out(service, &self.streaming)
        })
    }
}

/// Returns the default prefix of a service's queues: `pricing_desk` for `shop.v1.PricingDesk`.
#[must_use]
pub fn default_prefix(service: &str) -> String {
    service.rsplit('.').next().unwrap_or(service).to_snake_case()
}

/// Returns the name of the file in `descriptor_set` that defines `service`.
#[must_use]
pub fn defining_file(descriptor_set: &[u8], service: &str) -> Option<String> {
    let mut files = FileDescriptorSet::decode(descriptor_set).ok()?.file.into_iter();
    files
        .find(|file| file.service.iter().any(|it| qualified(file.package(), it.name()) == service))?
        .name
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
    .help("publish the streamed messages to a separate queue instead")
}
