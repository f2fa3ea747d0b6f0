//! Reads a payment on every path, and returns its payer.

use std::error::Error;
use std::fs;
use std::time::Duration;

use qwerq::{ConsumeOptions, DeadLetterFilter, FetchOptions, MessageId, ServeOptions};

use super::Report;
use queues::bank::v1::Payment;

#[allow(dead_code, unreachable_pub, reason = "generated, and the reader uses a part of it")]
#[path = "new/queues/mod.rs"]
mod queues;

/// The attributes encode descriptors themselves, so one path uses them instead of generated code.
#[qwerq::queue("refunds", subset, schema = "tests/clients/contract_break/new")]
#[derive(Clone, PartialEq)]
struct Refund {
    payer: String,
}

pub(super) fn run(address: &str, finished_id: &str) -> Report {
    let log = tempfile::NamedTempFile::new().expect("a temporary file");
    let subscriber =
        tracing_subscriber::fmt().with_writer(log.reopen().expect("it opens")).finish();

    // The subscriber applies to this thread, so the client's tasks must run on it.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime");
    let reading = read(address, finished_id.parse().expect("an id"));
    let lines = tracing::subscriber::with_default(subscriber, || runtime.block_on(reading));
    Report {
        printed: lines.expect("every request succeeds").join("\n"),
        logged: fs::read_to_string(&log).expect("the log is text"),
    }
}

async fn read(address: &str, finished_id: MessageId) -> Result<Vec<String>, Box<dyn Error>> {
    let queues = queues::connect(address).await?;
    let payments = queues.payments();
    let mut lines = Vec::new();

    let mut messages = payments.consume(ConsumeOptions::new()).await?;
    let message = messages.next().await.ok_or("no message")??;
    lines.push(format!("message {}", message.body.payer));

    for message in queues.client().queue::<Refund>().fetch(FetchOptions::default()).await? {
        lines.push(format!("fetch {}", message?.body.payer));
    }
    for letter in payments.dead_letters(&DeadLetterFilter::default(), 0).await?.letters {
        lines.push(format!("dead-letter {}", letter.body?.payer));
    }
    if let Some(result) = payments.wait(finished_id, Duration::from_secs(60), None).await? {
        lines.push(format!("result {}", result.payer));
    }
    for schedule in payments.schedules().await? {
        lines.push(format!("schedule {}", schedule.body.payer));
    }
    lines.push(format!("reply {}", queues.quotes().call(&Payment::default()).await?.payer));

    let payment = Payment { payer: "ann".into(), ..Payment::default() };
    match payments.publish(&payment).await {
        Ok(_) => lines.push("publish stored".to_owned()),
        Err(qwerq::Error::Refused(_)) => lines.push("publish refused".to_owned()),
        Err(error) => return Err(error.into()),
    }

    let mut responder = queues.quotes().responder(ServeOptions::default()).await?;
    let call = responder.next().await.ok_or("no call")??;
    lines.push(format!("request {}", call.body.payer));
    call.reply(&Payment::default())?;
    Ok(lines)
}
