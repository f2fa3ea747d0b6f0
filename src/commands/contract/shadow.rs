//! The shadow check: validates waiting, delayed and dead messages against a candidate contract
//! before it is registered.

use qwerq::{Client, Peeked};
use qwerq_contracts::{Answer, Contract, Unknown, Violation, ViolationKind};
use qwerq_proto::wire::SchemaRegister;
use qwerq_proto::{ErrorCode, mask, name};
use serde_json::{Value, json};

use super::value_rules::now_ms;
use crate::broker;
use crate::failure::Failure;
use crate::output::Output;

/// Messages per request.
const PAGE: u32 = 500;

/// The result of checking stored messages against a candidate.
pub(super) struct Shadow {
    queues: Vec<Checked>,
    has_rules: bool,
}

/// The results for one queue.
struct Checked {
    queue: String,
    messages: u64,
    refused: Vec<Refused>,
    /// Messages that break a value rule. Where the queue enforces its rules, they are refused too.
    breaking_rules: Vec<Refused>,
    delayed: Delayed,
}

/// The results for a queue's delayed messages. They do not affect the exit code.
#[derive(Default)]
struct Delayed {
    messages: u32,
    refused: u32,
    first_violation: Option<String>,
}

#[derive(Clone)]
struct Refused {
    seq: u64,
    schema_version: u32,
    violation: Violation,
}

/// Checks the newest `last` messages of the queue and of its dead letter queue. With `enforces`, a
/// message that breaks a value rule counts as refused.
pub(super) async fn run(
    client: &Client,
    candidate: &SchemaRegister,
    last: u32,
    enforces: bool,
) -> Result<Shadow, Failure> {
    let contract = Contract::compile(
        &candidate.descriptor_set,
        &candidate.message_type,
        Answer::of(&candidate.reply_type, &candidate.result_type),
    )
    .map_err(|error| Failure::failed(error.to_string()))?;
    let mut queues = Vec::new();
    for queue in [candidate.queue.clone(), format!("{}{}", candidate.queue, name::DLQ_SUFFIX)] {
        if let Some(checked) = check(client, &contract, queue, last, enforces).await? {
            queues.push(checked);
        }
    }
    Ok(Shadow { queues, has_rules: contract.value_rules().count() > 0 })
}

/// Checks one queue. Returns `None` if it does not exist.
async fn check(
    client: &Client,
    contract: &Contract,
    queue: String,
    last: u32,
    enforces: bool,
) -> Result<Option<Checked>, Failure> {
    let info = match client.queue_info(&queue).await {
        Ok(info) => info,
        Err(error) if error.code() == Some(ErrorCode::QueueNotFound) => return Ok(None),
        Err(error) => return Err(broker::failure(error, Some(&queue))),
    };
    let strict =
        info.options.and_then(|options| options.schema_mode).is_some_and(|mode| mode == "strict");
    let unknown = if strict { Unknown::Refuse } else { Unknown::Accept };
    let mut checked = Checked {
        queue,
        messages: 0,
        refused: Vec::new(),
        breaking_rules: Vec::new(),
        delayed: Delayed::default(),
    };
    if info.delayed > 0 {
        checked.delayed = check_delayed(client, &checked.queue, last, |message| {
            let now = now_ms(message.published_at);
            let violation =
                contract.validate_stored_with_rules(&message.payload, unknown, now).err();
            violation.filter(|violation| enforces || violation.kind != ViolationKind::Rule)
        })
        .await?;
    }

    let mut from = newest(client, &checked.queue, (info.first_seq, info.next_seq), last).await?;
    while from < info.next_seq {
        let messages = peek(client, &checked.queue, from).await?;
        let Some(newest) = messages.last().map(|message| message.seq) else { break };
        for message in messages.iter().filter(|message| message.seq < info.next_seq) {
            checked.messages += 1;
            // Evaluate the rules' `now` as the time that the message was published.
            let Err(violation) = contract.validate_stored_with_rules(
                &message.payload,
                unknown,
                now_ms(message.published_at),
            ) else {
                continue;
            };
            let is_rule = violation.kind == ViolationKind::Rule;
            let found =
                Refused { seq: message.seq, schema_version: message.schema_version, violation };
            checked.breaking_rules.extend(is_rule.then(|| found.clone()));
            checked.refused.extend((enforces || !is_rule).then_some(found));
        }
        from = newest + 1;
    }
    Ok(Some(checked))
}

/// Checks the `max` delayed messages that are due first.
async fn check_delayed(
    client: &Client,
    queue: &str,
    max: u32,
    refusal: impl Fn(&Peeked) -> Option<Violation>,
) -> Result<Delayed, Failure> {
    let mut delayed = Delayed::default();
    let mut after = None;
    while delayed.messages < max {
        let wanted = PAGE.min(max - delayed.messages);
        let page = client
            .peek_delayed(queue, after.as_deref(), wanted)
            .await
            .map_err(|error| broker::failure(error, Some(queue)))?;
        for stored in &page.messages {
            check_is_unmasked(queue, &stored.message)?;
            delayed.messages += 1;
            if let Some(violation) = refusal(&stored.message) {
                delayed.refused += 1;
                delayed.first_violation.get_or_insert_with(|| violation.to_string());
            }
        }
        let Some(next) = page.next else { break };
        after = Some(next);
    }
    Ok(delayed)
}

/// Returns the position of the oldest of the newest `last` messages. Positions may have gaps, so
/// the search range grows until it has enough.
async fn newest(
    client: &Client,
    queue: &str,
    (first_seq, next_seq): (u64, u64),
    last: u32,
) -> Result<u64, Failure> {
    let wanted = usize::try_from(last).expect("32 bits fit");
    let mut span = u64::from(last);
    loop {
        let start = next_seq.saturating_sub(span).max(first_seq);
        let mut seqs = Vec::new();
        let mut from = start;
        while from < next_seq {
            let messages = peek(client, queue, from).await?;
            let Some(newest) = messages.last().map(|message| message.seq) else { break };
            seqs.extend(messages.iter().map(|message| message.seq).filter(|seq| *seq < next_seq));
            from = newest + 1;
        }
        match seqs.len().checked_sub(wanted) {
            Some(at) => return Ok(seqs[at]),
            None if start <= first_seq => return Ok(start),
            None => span = span.saturating_mul(4),
        }
    }
}

async fn peek(client: &Client, queue: &str, from: u64) -> Result<Vec<Peeked>, Failure> {
    let messages = client.peek(queue, from, PAGE).await;
    let messages = messages.map_err(|error| broker::failure(error, Some(queue)))?;
    messages.iter().try_for_each(|message| check_is_unmasked(queue, message))?;
    Ok(messages)
}

/// Fails for a masked payload, because the verdict would be about the mask.
fn check_is_unmasked(queue: &str, message: &Peeked) -> Result<(), Failure> {
    if !mask::is_masked(&message.payload) {
        return Ok(());
    }
    Err(Failure::failed(format!("cannot check the messages of {queue}, which have masked fields"))
        .next_step("add --reveal, which needs the `manage` permission"))
}

impl Shadow {
    /// How many messages the candidate refuses.
    pub(super) fn refused(&self) -> usize {
        self.queues.iter().map(|queue| queue.refused.len()).sum()
    }

    pub(super) fn print(&self, output: &mut Output) -> Result<(), Failure> {
        for queue in &self.queues {
            let others = queue
                .refused
                .iter()
                .filter(|refused| refused.violation.kind != ViolationKind::Rule);
            for refused in others.chain(&queue.breaking_rules) {
                let seq = refused.seq;
                let version = refused.schema_version;
                let violation = &refused.violation;
                output.line(format!(
                    "stored: {} position {seq}, accepted under version {version}: {violation}",
                    queue.queue
                ))?;
            }

            if self.has_rules {
                let count = queue.breaking_rules.len();
                output.line(format!(
                    "stored: {}: {count} of {} messages would break a value rule",
                    queue.queue, queue.messages
                ))?;
            }

            output.line(format!(
                "stored: {}: {} of {} messages would be refused",
                queue.queue,
                queue.refused.len(),
                queue.messages
            ))?;

            let Delayed { messages, refused, first_violation } = &queue.delayed;
            if *messages > 0 {
                let example = first_violation.as_ref().map(|first| format!("; the first: {first}"));
                output.line(format!(
                    "stored: {}: {refused} of {messages} delayed messages would be refused{}",
                    queue.queue,
                    example.unwrap_or_default()
                ))?;
            }
        }
        Ok(())
    }

    pub(super) fn json(&self) -> Value {
        let refused = |refused: &Refused| {
            json!({
                "seq": refused.seq,
                "schema_version": refused.schema_version,
                "violation": refused.violation.kind.name(),
                "path": refused.violation.path,
                "rule": Some(&refused.violation.rule).filter(|rule| !rule.is_empty()),
                "offset": refused.violation.offset,
                "message": refused.violation.message,
            })
        };
        let queue = |queue: &Checked| {
            json!({
                "queue": queue.queue,
                "messages": queue.messages,
                "refused": queue.refused.iter().map(refused).collect::<Vec<_>>(),
                "breaking_rules": queue.breaking_rules.iter().map(refused).collect::<Vec<_>>(),
                "delayed": {
                    "messages": queue.delayed.messages,
                    "refused": queue.delayed.refused,
                    "first_violation": queue.delayed.first_violation,
                },
            })
        };
        self.queues.iter().map(queue).collect()
    }
}
