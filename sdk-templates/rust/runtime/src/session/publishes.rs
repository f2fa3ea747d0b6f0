//! Publishes of a session: waiting batches become PUBLISH frames as far as the window allows, and
//! PUBLISH_ACK becomes their results. `publish_frame` has the bytes of both frames.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use qwerq_proto::ErrorCode;
use tokio::time::Instant;

use super::{
    Deferred, InFlight, OUT_BYTES_MAX, OVERLOADED_PAUSE, OVERLOADED_RETRIES_MAX, Session,
    is_not_leader, is_overloaded,
};
use crate::error::Error;
use crate::pending::batch::{BATCH_BYTES_MAX, Batch, PublishQueue};
use crate::pending::publish_frame;
use crate::session::reconnect::{in_time, resendable, wanted};
use crate::shared::publishes::{resolve, resolve_all};

impl Session {
    /// See [`Resumable::time_publishes`].
    pub(crate) fn time_publishes(&mut self, now: Instant) {
        self.resumable.time_publishes(&self.shared, self.publishing > 0, now);
    }

    /// Turns waiting batches into PUBLISH frames, queue after queue, as far as window and buffer
    /// allow.
    pub(super) fn publish_waiting(&mut self) {
        if !self.is_running() {
            return;
        }
        while self.may_publish() {
            let Some(publish_queue) = self.resumable.publish_queues.pop_front() else {
                return;
            };
            if let Some(batch) = publish_queue.take() {
                let batch = in_time(&self.shared, batch, Instant::now())
                    .and_then(|batch| wanted(&self.shared, batch));
                if let Some(batch) = batch {
                    self.send_publish(Arc::clone(&publish_queue), batch);
                }
                self.resumable.publish_queues.push_back(publish_queue);
            }
        }
    }

    fn may_publish(&self) -> bool {
        let room = self.publishing < self.agreed.window_requests
            && self.publishing_bytes + BATCH_BYTES_MAX < self.agreed.window_bytes;
        self.out.len() < OUT_BYTES_MAX && (self.publishing == 0 || room)
    }

    fn send_publish(&mut self, publish_queue: Arc<PublishQueue>, batch: Batch) {
        let descriptors = match publish_queue.descriptors.get() {
            Some(descriptors) if publish_queue.described_in.load(Relaxed) != self.number => {
                *descriptors
            }
            _ => &[],
        };
        let bytes = publish_frame::payload_len(&publish_queue, &batch, descriptors);
        if bytes + 4 > self.agreed.max_frame_bytes as usize {
            let text = format!(
                "a publish of {bytes} bytes exceeds the broker's frame limit; send a smaller \
                 message or batch"
            );
            resolve_all(&self.shared, &batch, &Error::local(ErrorCode::MessageTooLarge, text));
            return;
        }

        let id = self.shared.next_request();
        let before = self.out.len();
        publish_frame::encode(&mut self.out, id, &publish_queue, &batch, descriptors, bytes);
        self.queued += (self.out.len() - before) as u64;
        self.publishing += 1;
        self.publishing_bytes += batch.items.len();
        self.remember(id, InFlight::Publish(publish_queue, batch));
    }

    pub(super) fn on_publish_ack(
        &mut self,
        publish_queue: Arc<PublishQueue>,
        batch: Batch,
        ack: publish_frame::Ack,
        now: Instant,
    ) -> Result<(), Error> {
        if ack.results.len() != batch.entries.len() {
            let got = ack.results.len();
            let wanted = batch.entries.len();
            resolve_all(&self.shared, &batch, &Error::Disconnected { maybe_stored: true });
            return Err(Error::protocol(format_args!(
                "PUBLISH_ACK has {got} results for {wanted} messages"
            )));
        }

        publish_queue.described_in.store(self.number, Relaxed);
        if ack.contract_unknown {
            self.shared.log.contract_unknown(&publish_queue.queue);
        }
        let deposed = ack
            .results
            .iter()
            .filter_map(|result| result.as_ref().err())
            .find(|error| is_not_leader(error));
        if let Some(error) = deposed {
            self.depose(error);
            if let Some(batch) = resendable(&self.shared, batch, true, now) {
                self.later.push((now, Deferred::Publish(publish_queue, batch)));
            }
            return Ok(());
        }

        let again = batch.refused < OVERLOADED_RETRIES_MAX && !batch.atomic;
        let retried = |result: &Result<_, Error>| {
            again && matches!(result, Err(error) if is_overloaded(error))
        };
        if ack.any_error && ack.results.iter().any(retried) {
            let pause = ack
                .results
                .iter()
                .filter_map(|r| r.as_ref().err()?.retry_after())
                .max()
                .unwrap_or(OVERLOADED_PAUSE);
            if let Some(mut part) = batch.filter(|position, _| retried(&ack.results[position])) {
                part.refused += 1;
                self.later.push((now + pause, Deferred::Publish(publish_queue, part)));
            }
            if let Some(rest) = batch.filter(|position, _| !retried(&ack.results[position])) {
                let results = ack.results.into_iter().filter(|result| !retried(result));
                resolve(&self.shared, &rest, results);
            }
            return Ok(());
        }
        resolve(&self.shared, &batch, ack.results.into_iter());
        Ok(())
    }
}
