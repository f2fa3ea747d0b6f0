//! The output of every macro compiles beside lowercase unit structs, and under `forbid`.

#![forbid(deprecated, unused_imports, unused_variables)]
#![forbid(clippy::manual_assert, clippy::unused_async)]

/// Unit structs, as Diesel declares them for the columns of a table.
#[expect(non_camel_case_types, reason = "Diesel names them like the columns")]
mod columns {
    macro_rules! columns {
        ($($name:ident)*) => { $(#[derive(Debug)] pub(super) struct $name; const _: $name = $name;)* };
    }

    columns! {
        account all argument buf builder client ctx debug entry error failure field formatter
        handlers info job key kind length member message number payload request service states tag
        timeout value wire wire_type
    }
}

#[forbid(dead_code, non_camel_case_types, non_snake_case, unused_mut)]
mod types {
    use qwerq::prost::Enumeration;

    pub(super) use super::columns::*;

    #[derive(Clone, Debug, PartialEq, qwerq::Field)]
    pub(super) struct Id(pub(super) String);

    #[qwerq::enumeration("ledger.v1.Status", schema = "tests/ledger")]
    #[derive(Clone, Copy, Debug, PartialEq, Enumeration)]
    pub(super) enum Closed {
        Paid = 2,
        Open = 1,
        Unspecified = 0,
    }

    #[qwerq::enumeration("ledger.v1.Status", schema = "tests/ledger")]
    #[derive(Clone, Copy, Debug, PartialEq)]
    pub(super) enum Status {
        Unspecified,
        Open,
        Paid,
        #[qwerq(other)]
        Other(i32),
    }

    #[qwerq::message("ledger.v1.Account", own_types, schema = "tests/ledger")]
    #[derive(Clone, Debug, PartialEq)]
    pub(super) struct Account {
        id: Id,
        name: Option<String>,
    }

    #[qwerq::oneof("ledger.v1.Entry.method", schema = "tests/ledger")]
    #[derive(Clone, Debug, PartialEq)]
    pub(super) enum Method {
        Card(Id),
        Transfer(Box<Account>),
        Pending(Status),
    }
}

#[forbid(non_camel_case_types, non_snake_case)]
mod handlers {
    use std::collections::HashMap;

    use qwerq::testing::{self, Parcel};
    use qwerq::{CallInfo, Ctx, Failure, Settlement};

    use super::types::*;
    use crate::photos::photos::v1::{Photo, Thumbnail};
    use crate::shop::{Quote, QuoteRequest};

    #[qwerq::queue("ledger.entries", subset, schema = "tests/ledger")]
    #[derive(Clone, Debug, PartialEq)]
    struct Entry {
        id: Id,
        #[prost(enumeration = "Closed")]
        status: i32,
        #[prost(enumeration = "Closed")]
        history: Vec<i32>,
        #[prost(map = "string, enumeration(Closed)")]
        reviews: HashMap<String, i32>,
        accounts: HashMap<String, Account>,
        method: Option<Method>,
    }

    #[qwerq::consumer("ledger.entries", schema = "tests/ledger")]
    async fn book(Entry { id, .. }: Entry, _ctx: Ctx) -> Result<(), Failure> {
        Err(Failure::reject(format!("{length:?} of {}", id.0)))
    }

    #[qwerq::jobs("photos", schema = "tests/photos")]
    trait Photos {
        async fn resize(&self, photo: Photo, context: Ctx) -> Result<Thumbnail, Failure>;
        async fn erase(&self, photo: Photo) -> Result<(), std::io::Error>;
    }

    #[qwerq::service("pricing", schema = "tests/contracts")]
    trait Pricing {
        async fn quote(&self, asked: QuoteRequest, call: CallInfo) -> Result<Quote, qwerq::Status>;
        // A method that is configured out needs neither a contract nor its types.
        #[cfg(not(test))]
        async fn inspect(&self, asked: Missing) -> Result<Missing, qwerq::Status>;
    }

    #[tokio::test]
    async fn a_consumer_sees_the_unit_structs_of_its_module() {
        let handled = testing::worker(book).deliver(Parcel::raw("\x0a\x03e-1")).await;
        assert!(
            matches!(handled.settlement, Settlement::Reject { reason } if reason == "length of e-1")
        );
    }
}

/// A glob import of `qwerq` leaves these names to the application.
const _: () = {
    mod telephony {
        pub(crate) struct CallEnd;
        pub(crate) struct ReplyFuture;
    }
    use qwerq::*;
    use telephony::*;

    let _: (CallEnd, ReplyFuture, StartAt) = (CallEnd, ReplyFuture, StartAt::End);
};
