//! RECALL frames, which ask a client to return prefetched messages or notify it of revoked leases.
//!
//! The core decides when to send them (`dispatch/consumers/recall.rs`,
//! `dispatch/consumers/notices.rs`).

use bytes::Bytes;
use qwerq_core::dispatch::NoticeKind;
use qwerq_core::{LeaseId, Millis, SessionId};
use qwerq_proto::{Opcode, encode_frame, wire};

use crate::shard::Shard;

/// The maximum number of leases in one RECALL frame.
const LEASES_MAX: usize = 65_536;

impl Shard {
    /// Asks a client to return prefetched messages that it has not started, if another consumer is
    /// idle.
    pub(super) fn recall(&mut self, now: Millis, session: SessionId, waiting: &[Bytes]) {
        let waiting: Vec<_> =
            waiting.iter().filter_map(|bytes| LeaseId::from_bytes(bytes)).collect();
        let recalled = self.leader.dispatch.recall(now, session, &waiting);
        self.send_recall(session, NoticeKind::Wanted, &recalled);
    }

    /// Sends the notices of dispatch. A client must have them before the next message of the same
    /// ordering key.
    pub(super) fn send_notices(&mut self) {
        let mut notices = self.leader.dispatch.take_notices();
        notices.sort_by_key(|notice| (notice.session, notice.kind));
        for alike in
            notices.chunk_by(|one, next| (one.session, one.kind) == (next.session, next.kind))
        {
            let leases: Vec<_> = alike.iter().map(|notice| notice.lease_id).collect();
            self.send_recall(alike[0].session, alike[0].kind, &leases);
        }
    }

    /// Sends a RECALL with the text and cancel flag for this kind of notice.
    fn send_recall(&mut self, session: SessionId, kind: NoticeKind, leases: &[LeaseId]) {
        let (ended, cancel) = match kind {
            NoticeKind::Wanted => ("", false),
            NoticeKind::Retried => ("an operator has retried the message", true),
            NoticeKind::Rejected => ("an operator has rejected the message", true),
            NoticeKind::Dropped => ("an operator has dropped the message", true),
            NoticeKind::Removed => {
                ("the message was purged, removed or settled for the group", false)
            }
            NoticeKind::Sought => ("the group was moved to another position", false),
        };
        self.send_recall_frames(session, leases, ended, cancel);
    }

    /// Sends RECALL frames for `leases`. `ended` is why they ended, or empty to ask for their
    /// return. `cancel` asks the client to stop their handlers.
    pub(super) fn send_recall_frames(
        &mut self,
        session: SessionId,
        leases: &[LeaseId],
        ended: &str,
        cancel: bool,
    ) {
        for leases in leases.chunks(LEASES_MAX) {
            let lease_ids =
                leases.iter().map(|id| Bytes::copy_from_slice(&id.to_bytes())).collect();
            let recall = wire::Recall { lease_ids, ended: ended.to_owned(), cancel };
            self.send(session, |out| encode_frame(out, Opcode::Recall, None, &recall));
        }
    }
}
