//! A struct with its own field types works wherever a message does.

use std::convert::Infallible;
use std::time::Duration;

use chrono::{DateTime, Utc};
use qwerq::prost::Message as _;
use qwerq::proto::{Opcode, wire};
use qwerq::testing::{self, Parcel, StandIn};
use qwerq::{
    Client, ConsumeOptions, Contract, ContractInfo, Error, ErrorCode, Queue, QueueOutbox,
    ReceiveError, Settlement, Status,
};
use uuid::Uuid;

use super::generated::ledger::v1 as generated;
use super::model::{Account, Entry, Receipt, Sweep, account, entry};
use super::wire::generated_entry;
use crate::support::connected;

const MINUTE: Duration = Duration::from_secs(60);

/// Returns a receipt, which does not encode for an account without a name.
fn receipt(account: &Account) -> Receipt {
    let booked_at =
        if account.name.is_some() { DateTime::UNIX_EPOCH } else { DateTime::<Utc>::MAX_UTC };
    Receipt { booked_at }
}

#[qwerq::queue("books.open", body = Account, result = Receipt, schema = "tests/ledger")]
struct Openings;

#[qwerq::consumer("books.open", schema = "tests/ledger")]
async fn open(account: Account) -> Result<Receipt, Infallible> {
    Ok(receipt(&account))
}

#[qwerq::jobs("books", schema = "tests/ledger")]
trait Books {
    async fn open(&self, account: Account) -> Result<Receipt, Infallible>;
    async fn sweep(&self, sweep: Sweep) -> Result<(), Infallible>;
}

#[qwerq::service("ledger", schema = "tests/ledger")]
trait Ledger {
    async fn lookup(&self, account: Account) -> Result<Receipt, Status>;
}

struct Clerk;

impl Books for Clerk {
    async fn open(&self, account: Account) -> Result<Receipt, Infallible> {
        Ok(receipt(&account))
    }

    async fn sweep(&self, _: Sweep) -> Result<(), Infallible> {
        Ok(())
    }
}

impl Ledger for Clerk {
    async fn lookup(&self, account: Account) -> Result<Receipt, Status> {
        Ok(receipt(&account))
    }
}

#[tokio::test]
async fn publishes_and_outbox_rows_have_the_contracts_bytes() {
    let (client, outbox) = StandIn::new().connect().await;
    let entries = client.queue::<Entry>();
    entries.publish(&entry()).await.unwrap();
    entries.publish_all(&[entry(), entry()]).await.unwrap();

    let published = outbox.published();
    assert_eq!(published.len(), 3);
    assert_eq!(published[2].decode::<Entry>().unwrap(), entry());
    assert_eq!(published[2].decode::<generated::Entry>().unwrap(), generated_entry());

    #[qwerq::queue("ledger.entries", body = generated::Entry, schema = "tests/ledger")]
    struct Generated;

    let options = qwerq::PublishOptions { id: Some([1; 16].into()), ..Default::default() };
    let own = QueueOutbox::<Entry>::new().row_with(&entry(), options.clone()).unwrap();
    let expected = QueueOutbox::<Generated>::new().row_with(&generated_entry(), options).unwrap();
    assert_eq!(format!("{own:?}"), format!("{expected:?}"));
    assert_eq!(ContractInfo::of::<Entry>(), ContractInfo::of::<Generated>());

    fn with_the_bounds_of_prost<C: Contract>(client: &Client) -> Queue<C::Message> {
        client.queue::<C>()
    }
    with_the_bounds_of_prost::<Generated>(&client).publish(&generated_entry()).await.unwrap();
}

#[tokio::test]
async fn a_value_that_does_not_convert_is_not_sent() {
    let (client, outbox) = StandIn::new().connect().await;
    let entries = client.queue::<Entry>();
    let invalid = Entry { metadata: 3.into(), ..entry() };

    for error in [
        entries.publish(&invalid).await.unwrap_err(),
        entries.publish_all([&entry(), &invalid]).await.unwrap_err().into(),
        entries.publish_atomic([&entry(), &invalid]).await.unwrap_err(),
        QueueOutbox::<Entry>::new().row(&invalid).unwrap_err(),
    ] {
        assert_eq!(error.code(), Some(ErrorCode::InvalidArgument));
        assert!(error.to_string().contains("field `metadata`: expected a JSON object"), "{error}");
    }
    assert!(outbox.published().is_empty());
}

#[tokio::test]
async fn every_bulk_publish_names_the_message_that_does_not_convert() {
    let (client, outbox) = StandIn::new().connect().await;
    let entries = client.queue::<Entry>();
    let mut batch: Vec<Entry> = (0..10).map(|_| entry()).collect();
    batch[7].metadata = 3.into();
    let detail = |error: &qwerq::Error, name: &str| {
        error.refusal().unwrap().detail(name).map(|index| index.parse::<usize>().unwrap())
    };

    let failed = entries.publish_all(&batch).await.unwrap_err();
    assert_eq!(failed.first().0, 7);
    assert!(failed.to_string().ends_with("(message 8 of 10)"), "{failed}");

    let after = entries.after_parts(&entry(), "set", std::time::Duration::from_secs(60));
    for error in [
        failed.into(),
        entries.publish_atomic(&batch).await.unwrap_err(),
        entries.publish_parts(&batch, after).await.unwrap_err().into(),
        QueueOutbox::<Entry>::new().rows(&batch, &qwerq::PublishOptions::new()).unwrap_err(),
    ] {
        assert_eq!(detail(&error, "index"), Some(7), "{error}");
        assert!(error.to_string().ends_with("(message 8 of 10)"), "{error}");
    }

    batch[9].metadata = 4.into();
    let results = entries.publish_all(&batch).await.unwrap_err().into_results();
    for (index, result) in results.into_iter().enumerate() {
        let error = result.unwrap_err();
        let expected = if matches!(index, 7 | 9) { (Some(index), None) } else { (None, Some(7)) };
        assert_eq!((detail(&error, "index"), detail(&error, "caused_by")), expected, "{error}");
    }
    assert!(outbox.published().is_empty());
}

#[tokio::test]
async fn a_subset_is_reported_and_never_sent() {
    #[qwerq::queue("ledger.entries", subset, schema = "tests/ledger")]
    struct Identified {
        id: Uuid,
    }

    let (client, _) = StandIn::new().connect().await;
    let error = client.queue::<Identified>().publish(&Identified { id: Uuid::nil() }).await;
    assert!(error.unwrap_err().to_string().contains("field `raw_id` would be lost"));
    assert_eq!(ContractInfo::of::<Identified>().reads, Some(&["id"][..]));
}

#[tokio::test]
async fn a_consume_loop_yields_the_struct_or_an_undecodable_delivery() {
    let (client, mut peer, _broker) = connected().await;
    let entries = client.queue::<Entry>();
    let (subscription, consume) =
        tokio::join!(entries.consume(ConsumeOptions::new()), peer.consume_ack());
    let mut subscription = subscription.unwrap();

    let payloads = [generated_entry(), generated::Entry { owner: None, ..generated_entry() }];
    let messages = (1..).zip(payloads).map(|(seq, payload)| wire::Delivered {
        payload: payload.encode_to_vec().into(),
        ..crate::support::delivered(seq)
    });
    let deliver = wire::Deliver {
        subscription: consume.subscription,
        messages: messages.collect(),
        ..Default::default()
    };
    peer.send(Opcode::Message, None, &deliver).await;

    assert_eq!(subscription.next().await.unwrap().unwrap().body, entry());
    let Some(Err(ReceiveError::Undecodable(undecodable))) = subscription.next().await else {
        panic!("an entry needs an owner");
    };
    assert!(undecodable.to_string().contains("field `owner`"), "{undecodable}");
}

#[tokio::test]
async fn a_handler_returns_a_result_and_rejects_what_does_not_convert() {
    let worker = testing::worker(open);
    assert_eq!(worker.send(&account()).await.decode().unwrap(), Some(receipt(&account())));

    let handled = worker.deliver(Parcel::of(&generated::Account::default())).await;
    assert!(handled.undecodable);
    assert!(matches!(handled.settlement, Settlement::Reject { reason } if reason.contains("`id`")));

    let (client, _) = StandIn::new().worker(worker).connect().await;
    let openings = client.result_queue::<Openings>();
    let id = openings.publish(&account()).await.unwrap().id;
    assert_eq!(openings.wait(id, MINUTE, None).await.unwrap(), Some(receipt(&account())));

    let id = openings.publish(&Account::default()).await.unwrap().id;
    let error = openings.wait(id, MINUTE, None).await.unwrap_err();
    assert!(error.to_string().contains("field `booked_at`"), "{error}");
}

#[tokio::test]
async fn a_router_runs_its_jobs() {
    let (client, _) = StandIn::new().jobs(BooksRouter::implement(Clerk)).connect().await;
    let books = BooksRouter::new(&client);

    let id = books.open().publish(&account()).await.unwrap().id;
    assert_eq!(books.open().wait(id, MINUTE, None).await.unwrap(), Some(receipt(&account())));

    let sweeps = testing::job(BooksRouter::implement(Clerk), BooksRouter::SWEEP);
    assert_eq!(sweeps.send(&Sweep).await.settlement, Settlement::Ack);
}

#[tokio::test]
async fn a_call_converts_its_request_and_reply() {
    let expected = receipt(&account());
    let service = testing::service(LedgerServer::new(Clerk));
    assert_eq!(service.call("ledger.lookup", &account()).await, Ok(expected.clone()));

    let (client, _) = StandIn::new().service(LedgerServer::new(Clerk)).connect().await;
    assert_eq!(LedgerClient::new(&client).lookup(account()).await.unwrap(), expected);
    assert_eq!(client.service::<Account>().call(&account()).await.unwrap(), expected);

    let error: Error = client.service::<Account>().call(&Account::default()).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::Internal));
    assert!(error.to_string().contains("field `booked_at`"), "{error}");
}
