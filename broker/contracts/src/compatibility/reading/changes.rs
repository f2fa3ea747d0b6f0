//! Decodes a payload with both versions, and compares the values. A field that has moved changes
//! nothing in a message that does not set it.

use qwerq_proto::option_value::Mode;

use super::decoded::{Culprit, Decoded, Value, Walk};
use super::pair::{Field, Pair, confuses_time_and_duration, numbered};
use super::{Difference, Reading};
use crate::Contract;
use crate::compatibility::reads::Part;
use crate::descriptors::schema::Label;
use crate::registry::Side;

impl Contract {
    /// Like [`Reading::misread`], but only if a value of this message really changes. `reading` must
    /// be this version's reading of `writer` with the same `fields`. A payload that is too costly to
    /// compare counts as changed.
    #[must_use]
    pub fn first_change<'r>(
        &self,
        writer: &Contract,
        reading: &'r Reading,
        fields: Option<&[String]>,
        payload: &[u8],
    ) -> Option<&'r Difference> {
        let misread = reading.misread(payload)?;
        let part = Part::of(fields);
        let root = Pair::root(writer, self, Side::Message, &part)?;
        let mut walk = Walk::new(writer.tables(), self.tables(), payload);
        let path = walk.compare(root, &[Value::Message(payload)]).err()?;
        Some(reading.at(&path, misread))
    }

    /// Returns the reason why a payload of `writer` must not be stored as one of this version: a
    /// value would change, or a oneof or closed enum would look unset. A stream accepts the latter,
    /// because its readers ignore event types on purpose. `reading` must cover all fields.
    #[must_use]
    pub fn first_loss<'r>(
        &self,
        writer: &Contract,
        reading: &'r Reading,
        mode: Mode,
        payload: &[u8],
    ) -> Option<&'r Difference> {
        let change = self.first_change(writer, reading, None, payload);
        if mode == Mode::Stream { change } else { change.or(reading.unknown_member(payload)) }
    }
}

impl<'a> Walk<'a> {
    fn compare(&mut self, pair: Pair<'a>, parts: &[Value<'_>]) -> Result<(), Culprit> {
        let pair = pair.resolved(self.reader);
        let as_written = Decoded::new(self.writer, pair.written, parts);
        let as_read = Decoded::new(self.reader, pair.read, parts);

        for (read, source) in self.sources(pair)? {
            let Some(part) = pair.part_below(read) else { continue };
            let got = as_read.values(read);
            let is_absent = got.as_ref().is_some_and(Vec::is_empty);
            let is_intact = if is_absent && read.info.label == Label::Required {
                false
            } else if let Some(written) = source {
                match as_written.values(written).zip(got) {
                    Some((sent, got)) => self.are_same((written, &sent), (read, &got), part)?,
                    None => false,
                }
            } else {
                // A new field must not get the value of another one.
                is_absent || numbered(self.writer, pair.written, read.info.number).is_none()
            };
            if !is_intact {
                return Err(pair.map.unwrap_or(read).path());
            }
        }
        Ok(())
    }

    fn are_same(
        &mut self,
        (written, sent): (Field<'a>, &[Value<'_>]),
        (read, got): (Field<'a>, &[Value<'_>]),
        part: &'a Part,
    ) -> Result<bool, Culprit> {
        if sent.is_empty() && got.is_empty() {
            return self.has_same_default(written, read);
        }
        if sent.len() != got.len() {
            return Ok(false);
        }
        if !written.info.is_message() || !read.info.is_message() {
            for (sent, got) in sent.iter().zip(got) {
                if self.translate(written, read, *sent)? != Some(*got) {
                    return Ok(false);
                }
            }
            return Ok(true);
        }

        let is_regrouped = sent.len() > 1 && written.info.is_repeated() != read.info.is_repeated();
        if sent != got || is_regrouped || confuses_time_and_duration(written, read) {
            return Ok(false);
        }
        let parts_per_message = if written.info.is_repeated() { 1 } else { sent.len() };
        for parts in sent.chunks(parts_per_message) {
            self.descend(|walk| walk.compare(Pair::inside(written, read, part), parts))?;
        }
        Ok(true)
    }

    /// Whether an absent field means the same in both versions.
    fn has_same_default(&mut self, written: Field<'a>, read: Field<'a>) -> Result<bool, Culprit> {
        if [written, read].iter().any(|it| it.info.is_repeated() || it.info.is_message()) {
            return Ok(true);
        }
        let meant = Value::default_of(written);
        let got = Value::default_of(read);
        if written.has_presence() && meant.is_zero() && got.is_zero() {
            return Ok(true);
        }
        let translated = self.translate(written, read, meant)?;
        Ok(translated.is_some_and(|meant| meant == got || meant.is_zero() && got.is_zero()))
    }
}
