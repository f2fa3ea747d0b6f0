//! `contract register --service`: a contract for each rpc of a service, each on a queue of its own.
//!
//! This module looks up the service, and `qwerq_codegen::service` maps its rpcs to queues. The
//! caller (the command or the REST API) registers them.

use qwerq_codegen::compile::{Compiled, Service};
use qwerq_codegen::diagnostic::Diagnostic;
use qwerq_codegen::service::{RpcQueue, ServiceQueues};
use qwerq_http::proto_text::RpcContract;

use crate::failure::Failure;

/// Returns the contracts of a service's rpcs, and a warning about streaming rpcs, which get no
/// contract.
pub(crate) fn contracts(
    compiled: &Compiled,
    service: &str,
    prefix: Option<&str>,
) -> Result<(Vec<RpcContract>, Option<Diagnostic>), Failure> {
    let service = find(compiled, service)?;
    let queues = ServiceQueues::of(service, prefix).map_err(|error| {
        let failure = Failure::failed(error.message);
        match error.help {
            Some(help) => failure.next_step(help),
            None => failure,
        }
    })?;
    let warning = queues.warning(&service.name);
    let contract = |RpcQueue { queue, message_type, reply_type }| RpcContract {
        queue,
        message_type,
        reply_type,
    };
    Ok((queues.rpcs.into_iter().map(contract).collect(), warning))
}

fn find<'a>(compiled: &'a Compiled, name: &str) -> Result<&'a Service, Failure> {
    let wanted = name.strip_prefix('.').unwrap_or(name);
    compiled.services.iter().find(|service| service.name == wanted).ok_or_else(|| {
        let failure = Failure::failed(format!("the file has no service `{name}`"));
        let names: Vec<_> = compiled.services.iter().map(|service| service.name.as_str()).collect();
        match names.is_empty() {
            true => failure.next_step(
                "the file defines no services; register a message type \
                instead",
            ),
            false => failure.next_step(format!("it has {}", names.join(", "))),
        }
    })
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn compiled(rpcs: &str) -> Compiled {
        let mut file = tempfile::Builder::new().suffix(".proto").tempfile().expect("a file");
        let text = format!(
            "syntax = \"proto3\"; package shop.v1; message A {{}} message B {{}} service \
             PricingDesk {{ {rpcs} }}"
        );
        file.write_all(text.as_bytes()).expect("written text");
        qwerq_codegen::compile::compile(file.path(), &[]).expect("good text")
    }

    #[test]
    fn every_rpc_gets_a_queue_of_its_own() {
        let compiled = compiled("rpc GetQuote (A) returns (B); rpc List2 (B) returns (A);");
        let contract = |queue: &str, message: &str, reply: &str| RpcContract {
            queue: queue.into(),
            message_type: format!("shop.v1.{message}"),
            reply_type: format!("shop.v1.{reply}"),
        };
        let (found, _) = contracts(&compiled, "shop.v1.PricingDesk", None).expect("two");
        assert_eq!(
            found,
            [
                contract("pricing_desk.get_quote", "A", "B"),
                contract("pricing_desk.list2", "B", "A")
            ]
        );
        let (found, _) = contracts(&compiled, "shop.v1.PricingDesk", Some("eu.desk")).expect("two");
        assert_eq!(found[0].queue, "eu.desk.get_quote");
    }

    #[test]
    fn a_streaming_rpc_is_skipped_with_a_warning() {
        let compiled = compiled("rpc Get (A) returns (B); rpc Watch (A) returns (stream B);");
        let (found, warning) = contracts(&compiled, "shop.v1.PricingDesk", None).expect("one");
        assert_eq!(
            found.iter().map(|contract| contract.queue.as_str()).collect::<Vec<_>>(),
            ["pricing_desk.get"]
        );
        assert!(warning.expect("it is told").message.contains("rpc Watch of shop.v1.PricingDesk"));
    }

    #[test]
    fn an_unusable_service_is_refused_with_its_cause() {
        for (rpcs, service, says) in [
            ("rpc Get (A) returns (stream B);", "shop.v1.PricingDesk", "Get"),
            ("rpc Get (A) returns (B);", "shop.v1.Pricing", "shop.v1.PricingDesk"),
            (
                "rpc GetIt (A) returns (B); rpc get_it (A) returns (B);",
                "shop.v1.PricingDesk",
                "get_it",
            ),
            ("", "shop.v1.PricingDesk", "no rpcs"),
        ] {
            let report = contracts(&compiled(rpcs), service, None).expect_err(rpcs).report();
            assert!(report.contains(says), "{report}");
        }
    }
}
