//! What became of the messages that a case has delivered.

use std::collections::BTreeMap;

use qwerq_proto::Opcode;
use serde_json::Value;

use crate::connection::Received;

/// The leases of a case by their ids, which are unique in it.
#[derive(Default)]
pub(crate) struct Leases(BTreeMap<String, Lease>);

struct Lease {
    subscription: Value,
    end: Option<&'static str>,
}

impl Leases {
    pub(crate) fn grant(&mut self, id: &Value, subscription: &Value) {
        self.0.insert(
            id.as_str().unwrap_or_default().to_owned(),
            Lease { subscription: subscription.clone(), end: None },
        );
    }

    /// Takes note of what a frame says about leases.
    pub(crate) fn heard(&mut self, frame: &Received) {
        let end = match frame.opcode {
            Opcode::Ack => "acked",
            Opcode::Nack => "nacked",
            Opcode::Reject => "rejected",
            Opcode::Release => "released",
            Opcode::Unsubscribe if frame.fields.get("keep_leases") == Some(&Value::Bool(false)) => {
                let subscription = &frame.fields["subscription"];
                return self.end_all("released", |lease| lease.subscription == *subscription);
            }
            _ => return,
        };
        for id in
            frame.fields["lease_ids"].as_array().into_iter().flatten().filter_map(Value::as_str)
        {
            if let Some(lease) = self.0.get_mut(id) {
                lease.end.get_or_insert(end);
            }
        }
    }

    /// The connection has ended, and with it every lease.
    pub(crate) fn lose(&mut self) {
        self.end_all("lost", |_| true);
    }

    fn end_all(&mut self, end: &'static str, which: impl Fn(&Lease) -> bool) {
        for lease in self.0.values_mut().filter(|lease| which(lease)) {
            lease.end.get_or_insert(end);
        }
    }

    /// `acked`, `nacked`, `rejected`, `released` or `lost`; nothing while the client holds it.
    pub(crate) fn end(&self, id: &str) -> Option<&'static str> {
        self.0.get(id)?.end
    }
}
