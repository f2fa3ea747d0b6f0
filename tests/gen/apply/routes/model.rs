//! A stream's definition, random edits of it, and random events that fit it.

use serde_json::{Value, json};

use crate::support::rng::Rng;

/// The definition of the stream `q`, whose group `g` has no consumer.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Definition {
    pub(super) max_messages: usize,
    /// The group receives the events from this number on.
    least_number: usize,
    total_type: &'static str,
    has_refunds: bool,
    /// Each edit of the contract adds a field, so that no version returns.
    extra_fields: usize,
}

/// The part of a definition that one request changes.
#[derive(Debug, Clone, Copy)]
pub(super) enum Part {
    Limit,
    Filter,
    Contract,
}

pub(super) const PARTS: [Part; 3] = [Part::Limit, Part::Filter, Part::Contract];

impl Definition {
    pub(super) const FIRST: Definition = Definition {
        max_messages: 100,
        least_number: 0,
        total_type: "int64",
        has_refunds: true,
        extra_fields: 0,
    };

    pub(super) fn edited(&self, part: Part, rng: &mut Rng) -> Definition {
        let mut new = self.clone();
        match part {
            Part::Limit => new.max_messages = 1 + rng.below(12),
            Part::Filter => new.least_number = rng.below(10),
            Part::Contract => {
                new.extra_fields += 1;
                match rng.below(3) {
                    0 => new.total_type = rng.pick(&["int64", "uint64", "string"]),
                    1 => new.has_refunds = false,
                    _ => {}
                }
            }
        }
        new
    }

    pub(super) fn filter(&self) -> String {
        format!("number >= {}u", self.least_number)
    }

    pub(super) fn proto(&self) -> String {
        let (member, reserved) = if self.has_refunds {
            ("int64 refund = 4;", "")
        } else {
            ("", "reserved 4; reserved 'refund';")
        };
        let extra = (0..self.extra_fields).map(|it| format!("bool extra_{it} = {};", it + 10));
        format!(
            "syntax = 'proto3'; package shop; message Order {{ uint32 number = 1; {} total = 2; \
             oneof kind {{ int64 sale = 3; {member} }} {reserved} {} }}",
            self.total_type,
            extra.collect::<String>()
        )
    }

    pub(super) fn config(&self) -> String {
        format!(
            "[[queue]]\nname = 'q'\nmessage = 'shop.Order'\nmode = 'stream'\n\
             on_full = 'drop-oldest'\nmax_messages = {}\n\
             [[queue.group]]\nname = 'g'\nwhere = '{}'\n",
            self.max_messages,
            self.filter()
        )
    }

    pub(super) fn event(&self, rng: &mut Rng) -> Value {
        let total = if self.total_type == "int64" && rng.percent(40) { "-5" } else { "5" };
        let kind = if self.has_refunds && rng.percent(30) { "refund" } else { "sale" };
        json!({"number": rng.below(10), "total": total, kind: 1})
    }
}
