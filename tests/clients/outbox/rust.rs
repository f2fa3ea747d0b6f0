//! The program in Rust. `queues` is generated from `tests/data/outbox` with `validate`, so it needs
//! the hook.

use std::time::{Duration, UNIX_EPOCH};

use qwerq::{BrokenRule, Error, OutboxInsert, PublishOptions, ValueRules};
use tokio_postgres::{GenericClient, NoTls, Transaction};

use super::NOTE;
use super::queues::shop::v1::{Order, Outbox};
use super::queues::{connect, outbox};

impl ValueRules for Order {
    fn broken_rules(&self) -> Vec<BrokenRule> {
        (self.total_cents <= 0)
            .then(|| BrokenRule::new("total_cents", "int64.gt", "must be greater than 0"))
            .into_iter()
            .collect()
    }
}

fn order(id: &str, total_cents: i64) -> Order {
    Order { id: id.to_owned(), total_cents, lines: Vec::new() }
}

#[track_caller]
fn breaks_rules(error: &Error) {
    assert_eq!(error.broken_rules(), order("", 0).broken_rules(), "{error}");
}

async fn execute(transaction: &Transaction<'_>, row: &OutboxInsert) {
    execute_checked(transaction, row).await.expect("the transaction is open");
}

async fn execute_checked(client: &impl GenericClient, row: &OutboxInsert) -> Result<(), Error> {
    let mut insert = row.checked();
    while let Some(sql) = insert.pending() {
        insert
            .record(client.execute(sql, &[&row.parameter()]).await.expect("the table is there"))?;
    }
    Ok(())
}

/// Runs the same steps as the other programs, and returns the line that they print.
pub(super) async fn publish(url: &str, broker: &str) -> String {
    let (mut database, connection) =
        tokio_postgres::connect(url, NoTls).await.expect("the database is there");
    tokio::spawn(connection);
    let hour = Duration::from_secs(3_600);

    let transaction = database.transaction().await.expect("it begins");
    breaks_rules(&outbox().orders().row(&order("wrong", 0)).expect_err("it costs nothing"));
    let options = PublishOptions::new()
        .header("note", NOTE)
        .ordering_key("tokio-postgres")
        .lane("eu")
        .priority(7)
        .ttl(hour);
    let row =
        outbox().orders().row_with(&order("tokio-postgres", 1), options).expect("it is valid");
    execute_checked(&transaction, &row).await.expect("a transaction is open");
    let empty = Outbox::default();
    let batch = [
        (&empty, PublishOptions::new().delay_key("d").delay(hour).max_delay(2 * hour)),
        (&empty, PublishOptions::new().unique_key("u").delay(Duration::from_millis(1))),
        (&empty, PublishOptions::new().deliver_at(UNIX_EPOCH + Duration::from_secs(1))),
    ];
    execute(
        &transaction,
        &outbox()
            .outbox()
            .rows(batch, &PublishOptions::new().idempotency_key("once"))
            .expect("they are valid"),
    )
    .await;
    transaction.commit().await.expect("it commits");

    let transaction = database.transaction().await.expect("it begins");
    execute(&transaction, &outbox().orders().row(&order("rolled back", 1)).expect("it is valid"))
        .await;
    transaction.rollback().await.expect("it rolls back");

    // Concurrent inserts keep their order, although a transaction's first takes two statements.
    let transaction = database.transaction().await.expect("it begins");
    let steps = ["1", "2", "3"].map(|key| {
        let options = PublishOptions::new().ordering_key(key);
        outbox().outbox().row_with(&empty, options).expect("it is valid")
    });
    // As with `join!`, all first attempts are sent before any second one.
    let mut inserts = steps.each_ref().map(OutboxInsert::checked);
    for _ in 0..2 {
        for (insert, row) in inserts.iter_mut().zip(&steps) {
            let Some(sql) = insert.pending() else { continue };
            let count = transaction.execute(sql, &[&row.parameter()]).await;
            insert.record(count.expect("the table is there")).expect("a transaction is open");
        }
    }
    let keys = "select string_agg(options ->> 'ordering_key', '' order by id) from qwerq_outbox \
        where queue = 'outbox'";
    let keys = transaction.query_one(keys, &[]).await.expect("the table is there");
    assert_eq!(keys.get::<_, &str>(0), "123");
    transaction.rollback().await.expect("it rolls back");

    let refused = execute_checked(&database, &row).await.expect_err("no transaction is open");
    assert!(refused.to_string().contains("would commit the message by itself"), "{refused}");

    // The queue only warns of broken rules, so these refusals are the client's.
    let (orders, wrong) =
        (connect(broker).await.expect("the broker is there").orders(), order("wrong", 0));
    breaks_rules(&orders.publish(&wrong).await.expect_err("the hook is asked"));
    breaks_rules(orders.publish_all([&wrong]).await.expect_err("the hook is asked").first().1);
    breaks_rules(
        &orders
            .publish_atomic([&order("beside a wrong one", 1), &wrong])
            .await
            .expect_err("the hook is asked"),
    );
    format!("committed tokio-postgres {}", row.ids()[0])
}
