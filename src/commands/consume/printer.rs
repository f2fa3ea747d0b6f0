//! Prints messages and settles each once its line has been read. Unread messages return to the
//! queue when the reader exits.

use std::collections::VecDeque;
use std::time::Duration;

use qwerq::{Client, Delivery, ErrorCode, LeaseId, Settlement};
use tokio::time::timeout;

use super::lines::{Lines, POLL_INTERVAL};
use super::settle::Settle;
use crate::failure::Failure;
use crate::output;
use crate::output::message_json::MessageLines;

/// How long to wait at exit for the reader to read the last lines, or to exit if it was interrupted
/// too.
const READER_EXIT_TIMEOUT: Duration = Duration::from_millis(300);

/// How long printing may continue after an interrupt.
const FINAL_PRINT_TIMEOUT: Duration = Duration::from_millis(500);

/// Called before messages are settled, with the number that a slow reader has not read yet.
pub(super) type Hold<'a> = &'a mut dyn FnMut(usize) -> Result<(), Failure>;

pub(super) struct Printer<'a> {
    client: &'a Client,
    /// How to settle a message once it has been read.
    settle: &'a Settle,
    contracts: MessageLines,
    lines: Lines,
    /// Messages waiting to be printed.
    next: VecDeque<Delivery>,
    /// Printed but unsettled messages, each with the end offset of its line.
    printed: VecDeque<(u64, Delivery)>,
    has_warned_of_gap: bool,
}

impl<'a> Printer<'a> {
    pub(super) fn new(client: &'a Client, settle: &'a Settle) -> Printer<'a> {
        let contracts = MessageLines::default();
        let lines = Lines::new();
        Printer {
            client,
            settle,
            contracts,
            lines,
            next: VecDeque::new(),
            printed: VecDeque::new(),
            has_warned_of_gap: false,
        }
    }

    /// Prints messages and returns whether shutdown was requested meanwhile. Even then, it prints
    /// as many as the pipe accepts, because the reader may start only after the command exits.
    pub(super) async fn print(
        &mut self,
        batch: Vec<Delivery>,
        hold: Hold<'_>,
        interrupted: impl Future<Output = ()>,
    ) -> Result<bool, Failure> {
        self.next.extend(batch);
        let is_ending = self.lines.is_ending();
        let mut printing = Box::pin(self.print_all(hold));
        tokio::select! {
            biased;
            printed = &mut printing => return printed.map(|()| false),
            () = interrupted => is_ending.set(true),
        }
        let printed = timeout(FINAL_PRINT_TIMEOUT, printing).await;
        printed.unwrap_or(Ok(())).map(|()| true)
    }

    async fn print_all(&mut self, hold: Hold<'_>) -> Result<(), Failure> {
        while let Some(delivery) = self.next.front() {
            let line = match self.settle {
                Settle::Settled(_) => self.contracts.delivery_line(self.client, delivery).await?,
                Settle::Left => self.contracts.leased_line(self.client, delivery).await?,
            };
            self.print_next(&line, hold).await?;
        }
        Ok(())
    }

    async fn print_next(&mut self, line: &str, hold: Hold<'_>) -> Result<(), Failure> {
        loop {
            match timeout(POLL_INTERVAL, self.lines.wait_writable()).await {
                Ok(result) => break result?,
                // A slow reader delays the next line, but the lines that it has read are still
                // settled.
                Err(_) => self.settle_read(hold).await?,
            }
        }
        let Some(delivery) = self.next.pop_front() else { return Ok(()) };
        if delivery.skipped > 0 && !std::mem::replace(&mut self.has_warned_of_gap, true) {
            output::note(
                "warning: the stream deleted messages before they were read, which `skipped` \
                 counts; raise its retention limits, or consume faster",
            );
        }

        let end = self.lines.written() + line.len() as u64 + 1;
        self.printed.push_back((end, delivery));
        self.lines.write(line).await
    }

    /// Whether the lines go to another program.
    pub(super) fn is_piped(&self) -> bool {
        self.lines.is_piped()
    }

    /// Returns whether the last line was only partly written, in which case nothing may follow it.
    pub(super) fn has_partial_line(&self) -> bool {
        self.printed.back().is_some_and(|(end, _)| *end > self.lines.written())
    }

    /// Whether there are messages that were printed and not settled.
    pub(super) fn is_behind(&self) -> bool {
        !self.printed.is_empty()
    }

    /// Counts the unsettled messages held up by a slow reader that has read `taken` bytes. The
    /// reader may be waiting for the command to exit, so further messages must still be delivered.
    pub(super) fn held_up(&self, taken: u64) -> usize {
        if self.lines.is_read_late() { self.printed.len() - self.printed_before(taken) } else { 0 }
    }

    /// Waits until there may be more messages to settle. Cancel safe.
    pub(super) async fn progress(&mut self) -> Result<(), Failure> {
        self.lines.progress().await
    }

    /// Settles the messages whose lines were read.
    pub(super) async fn settle_read(&mut self, hold: Hold<'_>) -> Result<(), Failure> {
        let taken = self.lines.taken();
        hold(self.held_up(taken))?;
        self.settle_up_to(taken).await
    }

    /// Settles messages that were read or remain readable in the pipe. Releases the rest without
    /// using an attempt.
    pub(super) async fn end(mut self) -> Result<(), Failure> {
        let is_abandoned =
            timeout(READER_EXIT_TIMEOUT, self.lines.abandoned()).await.unwrap_or(false);
        let read = if is_abandoned { self.lines.taken() } else { self.lines.written() };
        let settled = self.settle_up_to(read).await;
        let rest = self.printed.iter().map(|(_, delivery)| delivery).chain(&self.next);
        let rest: Vec<LeaseId> = rest.filter_map(Delivery::lease_id).copied().collect();
        if !rest.is_empty() {
            // If the release fails, the leases expire.
            let _ = self.client.settle_leases(Settlement::Release, &rest).await;
        }
        settled
    }

    /// Counts the unsettled messages whose lines end at or before this offset.
    fn printed_before(&self, byte: u64) -> usize {
        self.printed.partition_point(|(end, _)| *end <= byte)
    }

    async fn settle_up_to(&mut self, byte: u64) -> Result<(), Failure> {
        let count = self.printed_before(byte);
        let read: Vec<Delivery> =
            self.printed.drain(..count).map(|(_, delivery)| delivery).collect();
        match self.settle {
            Settle::Settled(settlement) => settle(self.client, read, settlement).await,
            Settle::Left => Ok(()),
        }
    }
}

/// Settles the messages and waits for the broker's confirmation. Messages without a lease are
/// skipped.
async fn settle(
    client: &Client,
    batch: Vec<Delivery>,
    settlement: &Settlement,
) -> Result<(), Failure> {
    let (seqs, leases): (Vec<u64>, Vec<LeaseId>) = batch
        .iter()
        .filter_map(|delivery| delivery.lease_id().map(|lease| (delivery.seq, *lease)))
        .unzip();
    if leases.is_empty() {
        return Ok(());
    }

    let results = client.settle_leases(settlement.clone(), &leases).await?;
    for (seq, result) in seqs.into_iter().zip(results) {
        match result {
            Ok(()) => {}
            // Delivery is at least once, so the message is printed again when it is redelivered.
            Err(error) if error.code() == Some(ErrorCode::StaleLease) || error.is_retryable() => {
                output::note(format!(
                    "note: the message at position {seq} was not {} and will be redelivered: \
                     {error}",
                    past_participle(settlement)
                ));
            }
            Err(error) => {
                return Err(Failure::from(error).context(format!(
                    "the message at position {seq} was not {} and will be redelivered",
                    past_participle(settlement)
                )));
            }
        }
    }
    Ok(())
}

fn past_participle(settlement: &Settlement) -> &'static str {
    match settlement {
        Settlement::Ack => "acknowledged",
        Settlement::Nack { .. } => "put back",
        Settlement::Reject { .. } => "rejected",
        _ => "settled",
    }
}
