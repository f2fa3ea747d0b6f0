//! The error types that a service method may return: what its caller receives, and what is logged.

use std::io;

use anyhow::Context;
use qwerq::call_errors::{AppCode, CallError, IntoCallError};
use qwerq::proto::{Opcode, wire};
use qwerq::{CallInfo, Error, ErrorCode, Status, testing};

use crate::log::lines;
use crate::shop::{Quote, QuoteRequest};
use crate::support::{connected, log};

/// Like the error of a database driver, it has its cause only as a source.
#[derive(Debug, thiserror::Error)]
#[error("db error")]
struct DbError(#[source] io::Error);

fn query(request: &QuoteRequest) -> Result<Quote, DbError> {
    Err(DbError(io::Error::other(format!("no column {}", request.article))))
}

/// A standard error that chooses its own codes.
#[derive(Debug, thiserror::Error)]
enum PricingError {
    #[error("unknown")]
    Unknown,
    #[error(transparent)]
    Database(#[from] DbError),
}

impl IntoCallError for PricingError {
    fn into_call_error(self) -> CallError {
        match self {
            PricingError::Unknown => CallError::new(AppCode::NOT_FOUND, "no such article"),
            PricingError::Database(error) => error.into(),
        }
    }
}

/// Defines a module whose `call` serves one request with a method that fails with `$error`.
macro_rules! service {
    ($module:ident, $error:ty, $handler:expr) => {
        mod $module {
            use super::*;

            #[qwerq::service("pricing", schema = "tests/contracts")]
            trait Pricing {
                async fn quote(&self, request: QuoteRequest) -> Result<Quote, $error>;
            }

            struct Desk;

            impl Pricing for Desk {
                async fn quote(&self, request: QuoteRequest) -> Result<Quote, $error> {
                    let handler: fn(&QuoteRequest) -> Result<Quote, $error> = $handler;
                    handler(&request)
                }
            }

            pub(super) async fn call(article: &str) -> Error {
                log::listen();
                let stand_in = testing::StandIn::new().service(PricingServer::new(Desk));
                let (client, _outbox) = stand_in.connect().await;
                let request = QuoteRequest { article: article.to_owned(), quantity: 1 };
                PricingClient::new(&client).quote(request).await.expect_err("every call fails")
            }
        }
    };
}

service!(call_error, CallError, |request| Ok(query(request)?));
service!(status, Status, |request| Ok(query(request)?));
service!(standard, DbError, query);
service!(boxed, Box<dyn std::error::Error + Send + Sync>, |request| Ok(query(request)?));
service!(with_anyhow, anyhow::Error, |request| match request.article.as_str() {
    "unknown" => Err(anyhow::anyhow!(PricingError::Unknown.into_call_error())).context("pricing"),
    _ => Ok(query(request)?),
});
service!(own, PricingError, |request| match request.article.as_str() {
    "unknown" => Err(PricingError::Unknown),
    _ => Ok(query(request)?),
});

#[tokio::test]
async fn the_responder_logs_the_sources_of_an_error_and_the_caller_does_not_receive_them() {
    for (article, error) in [
        ("call_error", call_error::call("call_error").await),
        ("status", status::call("status").await),
        ("standard", standard::call("standard").await),
        ("boxed", boxed::call("boxed").await),
        ("anyhow", with_anyhow::call("anyhow").await),
        ("own", own::call("own").await),
    ] {
        let expected = "the handler of pricing.quote failed: internal (4001): db error";
        assert_eq!(error.to_string(), expected, "{article}");
        assert_eq!(lines(&format!("failed: db error: no column {article}")).len(), 1, "{article}");
    }
}

#[tokio::test]
async fn an_own_error_type_and_an_error_inside_anyhow_keep_their_code() {
    for error in [own::call("unknown").await, with_anyhow::call("unknown").await] {
        assert_eq!(error.to_string(), "not-found (1200): no such article (calling pricing.quote)");
    }
}

#[test]
fn the_sources_of_an_error_are_neither_compared_nor_printed() {
    let request = QuoteRequest { article: "secret".to_owned(), quantity: 1 };
    let error = CallError::from(query(&request).expect_err("it fails"));
    assert_eq!(error, CallError::new("internal", "db error"));
    assert!(!format!("{error} {error:?}").contains("secret"));
}

#[qwerq::service("pricing", schema = "tests/contracts")]
trait Pricing {
    async fn quote(&self, request: QuoteRequest, call: CallInfo) -> Result<Quote, Status>;
}

#[tokio::test]
async fn a_typed_call_sends_its_headers_and_a_fault_of_the_broker_names_the_broker() {
    let (client, mut peer, _broker) = connected().await;
    let plain = PricingClient::new(&client).with_header("user", "ada");
    let pricing = plain.with_header("team", "7").within(std::time::Duration::from_secs(9));
    assert!(!format!("{pricing:?}").contains("\"ada\""), "a header may be a credential");

    for (pricing, expected) in [(pricing, &["user", "team"][..]), (plain, &["user"])] {
        let request = QuoteRequest { article: "tea".to_owned(), quantity: 1 };
        let (result, ()) = tokio::join!(pricing.quote(request), async {
            let (id, call) = peer.expect::<wire::Call>(Opcode::Call).await;
            let names: Vec<&str> = call.headers.iter().map(|header| &*header.name).collect();
            assert_eq!(names, expected);
            peer.error(id, ErrorCode::Internal.with("oops")).await;
        });
        let error = result.expect_err("the broker fails");
        assert_eq!(error.to_string(), "the broker failed: internal (4001): oops");
    }
}
