//! The structs of an application, with every supported kind of field.

use std::collections::{BTreeMap, HashMap};
use std::marker::PhantomData;
use std::net::Ipv4Addr;

use chrono::{DateTime, Utc};
use qwerq::Bytes;
use uuid::Uuid;

use super::generated::ledger::v1 as generated;

#[qwerq::queue("ledger.entries", schema = "tests/ledger")]
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Entry {
    pub(super) id: Uuid,
    pub(super) raw_id: Uuid,
    pub(super) parent: Option<Id<Entry>>,
    pub(super) related: Vec<Uuid>,
    pub(super) wrapped_id: Option<Uuid>,
    #[qwerq(name = "cents")]
    pub(super) amount: Cents,
    pub(super) splits: Vec<Cents>,
    #[qwerq(string)]
    pub(super) host: Ipv4Addr,
    pub(super) digest: [u8; 4],
    pub(super) status: Status,
    pub(super) history: Vec<Status>,
    pub(super) reviews: BTreeMap<Host, Status>,
    pub(super) accounts: HashMap<Uuid, Account>,
    pub(super) owner: Account,
    pub(super) payee: Option<Box<Account>>,
    pub(super) signers: Vec<generated::Account>,
    pub(super) method: Method,
    pub(super) times: Option<generated::Times>,
    pub(super) metadata: serde_json::Value,
    pub(super) extra: serde_json::Value,
    pub(super) tags: Option<serde_json::Value>,
    pub(super) scalars: Scalars,
    pub(super) blob: Bytes,
    #[qwerq(skip)]
    pub(super) cached_total: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, qwerq::Field)]
pub(super) struct Id<T>(pub(super) Uuid, pub(super) PhantomData<fn() -> T>);

#[derive(Clone, Copy, Debug, PartialEq, qwerq::Field)]
pub(super) struct Cents {
    pub(super) value: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, qwerq::Field)]
pub(super) struct Host(#[qwerq(string)] pub(super) Ipv4Addr);

/// The contract's order is `Unspecified`, `Open`, `Paid`.
#[qwerq::enumeration("ledger.v1.Status", schema = "tests/ledger")]
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Status {
    Paid,
    #[qwerq(other)]
    Other(i32),
    Open,
    Unspecified,
}

/// The macro cannot tell from its tokens that this struct converts.
#[qwerq::queue("ledger.lookup", reply = Receipt, schema = "tests/ledger")]
#[derive(Clone, Debug, Default, PartialEq, serde::Serialize)]
pub(super) struct Account {
    #[serde(skip)]
    pub(super) id: Uuid,
    pub(super) name: Option<String>,
}

#[qwerq::oneof("ledger.v1.Entry.method", schema = "tests/ledger")]
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Method {
    Card(Uuid),
    Transfer(Box<Account>),
    Pending(Status),
}

#[qwerq::message("ledger.v1.Scalars", own_types, schema = "tests/ledger")]
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Scalars {
    pub(super) maybe: Option<u32>,
    pub(super) a_double: f64,
    pub(super) a_float: f32,
    pub(super) an_int32: i32,
    pub(super) an_int64: i64,
    pub(super) a_uint32: u32,
    pub(super) a_uint64: u64,
    pub(super) a_sint32: i32,
    pub(super) a_fixed32: u32,
    pub(super) a_fixed64: u64,
    pub(super) a_sfixed32: i32,
    pub(super) a_sfixed64: i64,
    pub(super) a_bool: bool,
    pub(super) unpacked: Vec<i32>,
}

#[qwerq::message("ledger.v1.Receipt", schema = "tests/ledger")]
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Receipt {
    pub(super) booked_at: DateTime<Utc>,
}

#[qwerq::message("ledger.v1.Sweep", schema = "tests/ledger")]
#[derive(Clone, PartialEq)]
pub(super) struct Sweep;

pub(super) fn account() -> Account {
    Account { id: Uuid::from_u128(7), name: Some("Ada".to_owned()) }
}

/// Returns a valid entry with as few values as possible.
pub(super) fn entry() -> Entry {
    Entry {
        id: Uuid::nil(),
        raw_id: Uuid::nil(),
        parent: None,
        related: Vec::new(),
        wrapped_id: None,
        amount: Cents { value: 0 },
        splits: Vec::new(),
        host: Ipv4Addr::LOCALHOST,
        digest: [0; 4],
        status: Status::Unspecified,
        history: Vec::new(),
        reviews: BTreeMap::new(),
        accounts: HashMap::new(),
        owner: account(),
        payee: None,
        signers: Vec::new(),
        method: Method::Pending(Status::Unspecified),
        times: None,
        metadata: serde_json::json!({}),
        extra: serde_json::Value::Null,
        tags: None,
        scalars: Scalars::default(),
        blob: Bytes::new(),
        cached_total: None,
    }
}
