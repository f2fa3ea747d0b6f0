//! An application's errors on their way through hooks and the stand-in.

use qwerq::call_errors::{AppCode, CallError};
use qwerq::call_hooks::{CheckFuture, ReplyFuture};
use qwerq::proto::{Opcode, wire};
use qwerq::{App, CallInfo, Client, ErrorCode, Hooks, Status, testing};

use crate::shop::{Quote, QuoteRequest};
use crate::support::{broker, connect};

#[qwerq::service("pricing", schema = "tests/contracts")]
trait Pricing {
    async fn quote(&self, request: QuoteRequest) -> Result<Quote, CallError>;
}

struct SoldOut;

impl Pricing for SoldOut {
    async fn quote(&self, _: QuoteRequest) -> Result<Quote, CallError> {
        Err(CallError::new(AppCode::NOT_FOUND, "no such article").with_detail("stock", 0))
    }
}

/// Refuses calls without a user, and hides errors from guests.
struct Guard;

impl Hooks for Guard {
    fn before_serve<'a>(&'a self, _: &'a str, call: &'a CallInfo) -> CheckFuture<'a> {
        Box::pin(async move {
            if call.headers.get("user") == Some("") {
                return Err(CallError::new(AppCode::UNAUTHENTICATED, "sign in"));
            }
            Ok(())
        })
    }

    fn around_serve<'a>(
        &'a self,
        _: &'a str,
        call: &'a CallInfo,
        next: ReplyFuture<'a>,
    ) -> ReplyFuture<'a> {
        if call.headers.get("user") != Some("guest") {
            return next;
        }
        Box::pin(async { next.await.map_err(|_| Status::new(ErrorCode::Forbidden, "hidden")) })
    }
}

#[tokio::test]
async fn hooks_refuse_a_call_and_keep_or_replace_the_error_of_its_handler() {
    let (dial, broker) = broker();
    let (client, mut peer, _broker) =
        connect(Client::builder("test").dial(dial).hooks(Guard), broker).await;
    let app = App::new(client).service(PricingServer::new(SoldOut));
    tokio::spawn(app.run_until(std::future::pending()));
    let subscription = peer.consume_ack().await.subscription;

    for (user, name, has_detail) in
        [("", "unauthenticated", false), ("ada", "not-found", true), ("guest", "forbidden", false)]
    {
        let headers = vec![wire::Header { name: "user".into(), value: user.into() }];
        let call = wire::Call { subscription, headers, timeout_ms: 60_000, ..Default::default() };
        peer.send(Opcode::Call, None, &call).await;

        let (_, response) = peer.expect::<wire::CallResponse>(Opcode::CallResponse).await;
        let error = response.error.expect("every call fails");
        assert_eq!(error.name, name);
        assert_eq!(error.details.contains_key("stock"), has_detail, "{name}");
        assert_eq!(error.details["handler"], "pricing.quote");
    }
}

#[tokio::test]
async fn a_caller_of_the_stand_in_receives_the_code_and_the_method() {
    let (client, _outbox) =
        testing::StandIn::new().service(PricingServer::new(SoldOut)).connect().await;
    let request = QuoteRequest { article: "tea".to_owned(), quantity: 1 };
    let error = PricingClient::new(&client).quote(request).await.expect_err("tea is sold out");

    assert!(error.has_code(AppCode::NOT_FOUND) && !error.has_code(AppCode::ALREADY_EXISTS));
    assert_eq!(error.to_string(), "not-found (1200): no such article (calling pricing.quote)");
}

#[tokio::test]
async fn a_test_service_returns_the_code_and_the_details() {
    let prices = testing::service(PricingServer::new(SoldOut));
    let request = QuoteRequest { article: "tea".to_owned(), quantity: 1 };
    let answer = prices.call_with_codes::<Quote>("pricing.quote", &request).await;

    let error = answer.expect_err("tea is sold out");
    assert!(error.has_code(AppCode::NOT_FOUND));
    assert_eq!(error.detail("stock"), Some("0"));
}
