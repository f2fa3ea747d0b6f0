//! The fast walk for a contract with rules: it checks the wire format and the rules in one pass,
//! and standard rules allocate nothing.
//!
//! It only decides whether a payload is certainly valid. A broken rule, or a field that would have
//! to be merged, makes the caller fall back to the exact walk. Parts of a payload without rules go
//! to the validator's own fast walk.

use super::{
    Compiled,
    exact::RuleChecker,
    plan::{COUNTERS, Plan, Watch},
    report::Halt,
    standard::{Test, ordinal},
};
use crate::validator::{
    fast::{
        Inconclusive, LEVELS_MAX, NO_GROUP, WireWalk, delimited, enum_number, is_utf8, long_tag,
        skip_unknown,
    },
    tables::{Shape, Slot},
};
use crate::values::{
    EvaluationError,
    reader::{Message, Reader, Stored, integer, take_number},
};

#[inline]
pub(super) fn is_valid<const STRICT: bool>(
    rules: &Compiled,
    message: u32,
    payload: &[u8],
    now_ms: u64,
) -> bool {
    let Some(plan) = &rules.plans[message as usize] else {
        return WireWalk::<STRICT> { tables: &rules.tables }
            .fields(message, payload, NO_GROUP, LEVELS_MAX)
            .is_ok();
    };
    let mut walk = RuleWalk::<STRICT> {
        rules,
        reader: rules.reader(payload),
        checker: RuleChecker::new(rules, message, now_ms, 0),
    };
    walk.fields(plan, payload, NO_GROUP, LEVELS_MAX).is_ok()
}

struct RuleWalk<'a, const STRICT: bool> {
    rules: &'a Compiled,
    reader: Reader<'a>,
    /// Evaluates everything except standard rules on numbers and strings.
    checker: RuleChecker<'a>,
}

/// The fields that have occurred in one message, with one bit for each watch.
#[derive(Default)]
struct Seen {
    occurred: u64,
    set: u64,
    counts: [u32; COUNTERS],
}

impl<'a, const STRICT: bool> RuleWalk<'a, STRICT> {
    /// Walks a message's fields: to the end of `s`, or past the end tag of `group`. Returns what
    /// follows.
    fn fields(
        &mut self,
        plan: &'a Plan,
        all: &'a [u8],
        group: u32,
        levels: u32,
    ) -> Result<&'a [u8], Inconclusive> {
        let tables = self.reader.tables;
        let message = &tables.messages[plan.message as usize];
        let dense = tables.dense_of(message);
        let mut s = all;
        let mut seen = Seen::default();
        let mut present = 0u64;
        let body = loop {
            let before = s;
            let tag;
            (tag, s) = match s.split_first() {
                None if group == NO_GROUP => break all,
                Some((&first, rest)) if first < 0x80 => (u32::from(first), rest),
                _ => long_tag(s)?,
            };
            let number = tag >> 3;
            let slot = dense
                .get(number as usize)
                .copied()
                .unwrap_or_else(|| tables.sparse_slot(message, number));
            if u32::from(slot.wire) == tag & 7 {
                present |= 1 << slot.bit;
                s = match plan.watch(number) {
                    Some(watch) => self.watched(watch, &mut seen, slot, number, s, levels)?,
                    None => self.wire().value(slot, number, s, levels)?,
                };
            } else if tag & 7 == 4 && number == group && group != NO_GROUP {
                break &all[..all.len() - before.len()];
            } else if slot.packable && tag & 7 == 2 {
                let run;
                (run, s) = delimited(s)?;
                self.packed(plan.watch(number), &mut seen, slot, run)?;
            } else if slot.shape == Shape::Absent && !STRICT {
                s = skip_unknown(s, tag, levels)?;
            } else {
                return Err(Inconclusive);
            }
        };
        if present & message.need != message.need || seen.set & plan.required != plan.required {
            return Err(Inconclusive);
        }

        if plan.defaults & !seen.occurred != 0 || plan.has_more {
            self.finish(plan, &seen, body)?;
        }
        Ok(s)
    }

    #[inline]
    fn wire(&self) -> WireWalk<'a, STRICT> {
        WireWalk { tables: self.reader.tables }
    }

    /// Checks one occurrence of a field with rules. Returns what follows.
    #[inline]
    fn watched(
        &mut self,
        watch: &'a Watch,
        seen: &mut Seen,
        slot: Slot,
        number: u32,
        mut s: &'a [u8],
        levels: u32,
    ) -> Result<&'a [u8], Inconclusive> {
        match slot.shape {
            Shape::String | Shape::Bytes => {
                let (text, rest) = delimited(s)?;
                if slot.shape == Shape::String && !is_utf8(text) {
                    return Err(Inconclusive);
                }
                self.text(watch, seen, text).map(|()| rest)
            }
            Shape::Message | Shape::Group => self.message(
                watch,
                seen,
                slot,
                number,
                s,
                levels.checked_sub(1).ok_or(Inconclusive)?,
            ),
            Shape::Timestamp | Shape::Duration => {
                self.wire().value(slot, number, s, levels)?;
                seen.note(watch, false)?;
                let (body, rest) = delimited(s)?;
                // Only a user's own copy of these types can have rules inside.
                if watch.inner.is_some() {
                    return Err(Inconclusive);
                }
                if !watch.checks.is_empty() {
                    self.evaluate_value(watch, &Stored::Message(Message::new(slot.target, body)))?;
                }
                Ok(rest)
            }
            _ => {
                let bits = take_number(watch.kind, &mut s).ok_or(Inconclusive)?;
                self.number(watch, seen, slot, bits).map(|()| s)
            }
        }
    }

    fn packed(
        &mut self,
        watch: Option<&'a Watch>,
        seen: &mut Seen,
        slot: Slot,
        mut run: &'a [u8],
    ) -> Result<(), Inconclusive> {
        let Some(watch) = watch else { return self.wire().packed(slot, run) };
        while !run.is_empty() {
            let bits = take_number(watch.kind, &mut run).ok_or(Inconclusive)?;
            self.number(watch, seen, slot, bits)?;
        }
        Ok(())
    }

    #[inline]
    fn number(
        &mut self,
        watch: &'a Watch,
        seen: &mut Seen,
        slot: Slot,
        bits: u64,
    ) -> Result<(), Inconclusive> {
        let tables = self.reader.tables;
        if slot.shape == Shape::Enum
            && (STRICT || watch.is_closed_enum)
            && !tables.enum_has(slot.target, enum_number(bits))
        {
            return Err(Inconclusive);
        }

        if !seen.note(watch, integer(watch.kind, bits) == 0)? {
            return Ok(());
        }
        if !watch.checks.expressions.is_empty() {
            return self.evaluate_value(watch, &Stored::Number(bits));
        }

        let number = ordinal(watch.kind, bits);
        let now = self.checker.now;
        let passes =
            |test: &Test| matches!(test, Test::Number(test) if test.passes(number, tables, now));
        if watch.checks.tests.iter().all(passes) { Ok(()) } else { Err(Inconclusive) }
    }

    #[inline]
    fn text(
        &mut self,
        watch: &'a Watch,
        seen: &mut Seen,
        text: &'a [u8],
    ) -> Result<(), Inconclusive> {
        if !seen.note(watch, text.is_empty())? {
            return Ok(());
        }
        if !watch.checks.expressions.is_empty() {
            return self.evaluate_value(watch, &Stored::Bytes(text));
        }
        let passes = |test: &Test| matches!(test, Test::Text(test) if matches!(test.passes(text, &mut self.reader.steps), Ok(true)));
        if watch.checks.tests.iter().all(passes) { Ok(()) } else { Err(Inconclusive) }
    }

    fn message(
        &mut self,
        watch: &'a Watch,
        seen: &mut Seen,
        slot: Slot,
        number: u32,
        s: &'a [u8],
        levels: u32,
    ) -> Result<&'a [u8], Inconclusive> {
        seen.note(watch, false)?;
        let plan = watch.inner.and_then(|inner| self.rules.plans[inner].as_ref());
        let mut inner = |s, group| match plan {
            Some(plan) => self.fields(plan, s, group, levels),
            None => self.wire().fields(slot.target, s, group, levels),
        };
        let (body, rest) = if slot.shape == Shape::Group {
            let rest = inner(s, number)?;
            (without_end_tag(&s[..s.len() - rest.len()], number).ok_or(Inconclusive)?, rest)
        } else {
            let (body, rest) = delimited(s)?;
            inner(body, NO_GROUP)?;
            (body, rest)
        };
        if !watch.checks.is_empty() {
            self.evaluate_value(watch, &Stored::Message(Message::new(slot.target, body)))?;
        }
        Ok(rest)
    }

    #[inline(never)]
    fn evaluate_value(&mut self, watch: &'a Watch, value: &Stored<'a>) -> Result<(), Inconclusive> {
        Ok(self.checker.value(&mut self.reader, &watch.checks, watch.index, value)?)
    }

    /// Runs the checks that need the whole message. If the message has a later part, that part
    /// forces the exact walk.
    #[inline(never)]
    fn finish(&mut self, plan: &'a Plan, seen: &Seen, body: &'a [u8]) -> Result<(), Inconclusive> {
        let message = Message::new(plan.message, body);
        if plan.is_wide {
            return Ok(self.checker.message(&mut self.reader, &message)?);
        }
        self.reader.steps.charge(plan.groups.len() + plan.collections.len())?;
        if plan.groups.iter().any(|(members, required)| {
            !(u32::from(*required)..=1).contains(&(seen.set & members).count_ones())
        }) {
            return Err(Inconclusive);
        }

        let mut absent = plan.defaults & !seen.occurred;
        while absent != 0 {
            let watch = &plan.watches[absent.trailing_zeros() as usize];
            self.evaluate_value(watch, &self.reader.default(watch.index))?;
            absent &= absent - 1;
        }

        for collection in plan
            .collections
            .iter()
            .filter(|collection| !collection.only_if_set || seen.set & collection.bit != 0)
        {
            let count = match collection.counter {
                Some(counter) => seen.counts[counter] as usize,
                None => self.reader.count(&message, collection.index)?,
            };
            self.checker.collection(
                &mut self.reader,
                &collection.checks,
                &message,
                collection.index,
                count,
            )?;
        }

        if let Some(own) = &plan.own {
            self.checker.own_expressions(&mut self.reader, own, &message)?;
        }
        Ok(())
    }
}

/// Strips a group's end tag. `None` if the tag is an overlong varint, whose last byte is 0.
fn without_end_tag(group: &[u8], number: u32) -> Option<&[u8]> {
    (group.last() != Some(&0)).then(|| &group[..group.len() - prost::encoding::key_len(number)])
}

impl Seen {
    /// Records an occurrence. Returns whether its value must be checked.
    #[inline]
    fn note(&mut self, watch: &Watch, is_zero: bool) -> Result<bool, Inconclusive> {
        if self.occurred & watch.conflicts != 0 {
            return Err(Inconclusive);
        }
        self.occurred |= watch.bit;
        self.set |= if is_zero && watch.zero_is_unset { 0 } else { watch.bit };
        let count = &mut self.counts[watch.counter % COUNTERS];
        *count = count.saturating_add(1);
        Ok(!(is_zero && watch.zero_passes))
    }
}

impl From<Halt> for Inconclusive {
    fn from(_: Halt) -> Inconclusive {
        Inconclusive
    }
}

impl From<EvaluationError> for Inconclusive {
    fn from(_: EvaluationError) -> Inconclusive {
        Inconclusive
    }
}
