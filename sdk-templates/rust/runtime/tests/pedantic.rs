//! The output of the handler attributes passes `clippy::pedantic`, which `cargo xtask check` runs on
//! this module.

#![deny(clippy::pedantic)]

use qwerq::testing::{self, Parcel};
use qwerq::{CallInfo, Ctx, Failure, Headers, Raw, Settlement, State, Status};

use crate::photos::photos::v1::{Photo, Thumbnail};
use crate::shop::{Order, Quote, QuoteRequest, Report, ReportRequest};

#[qwerq::consumer("orders.created", group = "billing", schema = "tests/contracts")]
async fn bill(_order: Order, _: Ctx, _: Headers, State(_): State<u8>) -> anyhow::Result<()> {
    Ok(())
}

#[qwerq::consumer("reports", timeout = "1h", schema = "tests/reports")]
async fn build(_: ReportRequest) -> Result<Report, Failure> {
    Ok(Report::default())
}

#[qwerq::jobs("photos", schema = "tests/photos")]
trait Photos {
    async fn resize(&self, photo: Photo, ctx: Ctx) -> Result<Thumbnail, Failure>;
    async fn erase(&self, photo: Photo) -> Result<(), std::io::Error>;
}

#[qwerq::service("pricing", schema = "tests/contracts")]
trait Pricing {
    async fn quote(&self, request: QuoteRequest, info: CallInfo) -> Result<Quote, Status>;
}

fn ctx() -> &'static str {
    "a function"
}

#[qwerq::consumer("notes")]
async fn note(Raw(note): Raw, _: Ctx) -> Result<(), Failure> {
    Err(Failure::reject(format!("{} bytes and {}", note.len(), ctx())))
}

#[tokio::test]
async fn parameter_names_hide_neither_the_consumer_nor_other_functions() {
    let handled = testing::worker(note).deliver(Parcel::raw("abc")).await;
    assert_eq!(handled.settlement, Settlement::Reject { reason: "3 bytes and a function".into() });
}

#[qwerq::consumer("orders.created", schema = "tests/contracts")]
#[expect(clippy::unused_async, reason = "the macro must leave this expectation fulfilled")]
async fn expects_a_lint(_order: Order) -> Result<(), qwerq::Failure> {
    Ok(())
}
