//! Messages of the contracts in `tests/contracts` and `tests/reports`, as far as the tests of
//! workers need them.

#[derive(Clone, PartialEq)]
#[qwerq::queue("orders.created", subset, schema = "tests/contracts")]
pub(crate) struct Order {
    pub(crate) id: String,
}

pub(crate) fn order(id: &str) -> Order {
    Order { id: id.to_owned() }
}

#[derive(Clone, PartialEq)]
#[qwerq::message("shop.v1.QuoteRequest", schema = "tests/contracts")]
pub(crate) struct QuoteRequest {
    pub(crate) article: String,
    pub(crate) quantity: u32,
}

#[derive(Clone, PartialEq)]
#[qwerq::message("shop.v1.Quote", schema = "tests/contracts")]
pub(crate) struct Quote {
    pub(crate) cents: i64,
}

#[derive(Clone, PartialEq)]
#[qwerq::queue("reports", result = Report, schema = "tests/reports")]
pub(crate) struct ReportRequest {
    pub(crate) month: String,
}

pub(crate) fn month(month: &str) -> ReportRequest {
    ReportRequest { month: month.to_owned() }
}

#[derive(Clone, PartialEq)]
#[qwerq::message("shop.v1.Report", schema = "tests/reports")]
pub(crate) struct Report {
    pub(crate) orders: u32,
}

#[derive(Clone, PartialEq)]
#[qwerq::queue("pages", schema = "tests/reports")]
pub(crate) struct Page {
    pub(crate) number: u32,
}
