//! The transcoder's single pass, which writes each JSON value to the payload as it is read.
//!
//! Fields and map entries are reordered afterwards if the text did not have them in order. Every
//! function returns `None` for invalid input. `depth` counts enclosing messages, as in `decode`.

use std::ops::Range;

use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use prost_reflect::Kind;
use rustc_hash::FxHashMap;

use super::plan::{Element, FieldPlan, Form, Layout, Plan, TypeIndex};
use super::scanner::Scanner;
use crate::json::decode::{self, DEPTH_MAX};
use crate::json::time::Time;
use crate::json::tree::Json;
use crate::json::wire::{put_bytes, put_double, put_time, put_varint};
use crate::json::{number, scalar};

/// Converts `text` to a payload of the plan's root type.
pub(super) fn run(plan: &Plan, text: &str) -> Option<Vec<u8>> {
    let mut pass = Pass {
        plan,
        scanner: Scanner::new(text),
        out: Vec::with_capacity(text.len()),
        fields: Vec::with_capacity(32),
        oneofs: Vec::new(),
        spare: String::new(),
    };
    pass.message(0, 1)?;
    pass.scanner.peek().is_none().then_some(pass.out)
}

struct Pass<'a> {
    plan: &'a Plan,
    scanner: Scanner<'a>,
    out: Vec<u8>,
    /// A stack with the number and the place in `out` of each field of the unfinished messages.
    fields: Vec<(u32, Range<usize>)>,
    /// A stack with the oneofs that are set in the unfinished messages.
    oneofs: Vec<i32>,
    /// A reused buffer for scalars that are written as strings, such as enums.
    spare: String,
}

impl Pass<'_> {
    /// Writes the content of a message, without tag and length.
    fn message(&mut self, index: TypeIndex, depth: usize) -> Option<()> {
        if depth > DEPTH_MAX {
            return None;
        }
        match &self.plan.0[index] {
            Form::Object(fields) => self.object(fields, depth)?,
            Form::Timestamp => put_time(Time::timestamp(&self.scanner.string()?)?, &mut self.out),
            Form::Duration => put_time(Time::duration(&self.scanner.string()?)?, &mut self.out),
            Form::Wrapper(field) => self.field(field, depth)?,
            Form::Struct(values) => self.map(1, &Kind::String, values, depth)?,
            Form::ListValue(values) => self.repeated(1, values, depth)?,
            Form::Value { object, list } => self.value(object, list, depth)?,
            Form::Tree(descriptor) => {
                let content = decode::message(descriptor, &self.scanner.tree()?, depth).ok()?;
                self.out.extend_from_slice(&content);
            }
        }
        Some(())
    }

    fn object(&mut self, fields: &FxHashMap<Box<str>, FieldPlan>, depth: usize) -> Option<()> {
        let first_field = self.fields.len();
        let first_oneof = self.oneofs.len();
        self.entries(|pass, key| {
            let field = fields.get(key)?;
            let start = pass.out.len();
            if field.takes_null || !pass.scanner.accept("null") {
                pass.field(field, depth)?;
                pass.oneofs.extend(field.oneof);
            }
            pass.fields.push((field.number, start..pass.out.len()));
            Some(())
        })?;

        let oneofs = &mut self.oneofs[first_oneof..];
        oneofs.sort_unstable();
        if !oneofs.is_sorted_by(|a, b| a < b) {
            return None;
        }
        self.oneofs.truncate(first_oneof);

        reorder(&mut self.fields[first_field..], &mut self.out)?;
        self.fields.truncate(first_field);
        Some(())
    }

    fn field(&mut self, field: &FieldPlan, depth: usize) -> Option<()> {
        let FieldPlan { number, ref element, .. } = *field;
        match (&field.layout, element) {
            (Layout::Single { presence }, _) => {
                let start = self.out.len();
                let is_null_enum = field.takes_null && matches!(element, Element::Scalar(_));
                let is_default = if is_null_enum && self.scanner.accept("null") {
                    put_varint(number, 0, &mut self.out);
                    true
                } else {
                    self.element(number, element, depth)?
                };
                if is_default && !presence {
                    self.out.truncate(start);
                }
                Some(())
            }
            (Layout::Packed, Element::Scalar(kind)) => self.packed(number, kind),
            (Layout::Packed, _) => None,
            (Layout::Repeated, _) => self.repeated(number, element, depth),
            (Layout::Map { key }, _) => self.map(number, key, element, depth),
        }
    }

    /// Writes a tag and a value, and returns whether the value is its type's default.
    fn element(&mut self, number: u32, element: &Element, depth: usize) -> Option<bool> {
        match element {
            Element::Scalar(kind) => {
                encode_key(number, kind.wire_type(), &mut self.out);
                return self.scalar(kind);
            }
            Element::Message(index) => {
                self.delimited(number, |pass| pass.message(*index, depth + 1))?;
            }
            Element::Group(index) => {
                encode_key(number, WireType::StartGroup, &mut self.out);
                self.message(*index, depth + 1)?;
                encode_key(number, WireType::EndGroup, &mut self.out);
            }
        }
        Some(false)
    }

    /// Writes a value without its tag, and returns whether it is its type's default.
    fn scalar(&mut self, kind: &Kind) -> Option<bool> {
        if self.scanner.peek()? != b'"' {
            return scalar::put(kind, &self.scanner.literal()?, &mut self.out).ok();
        }
        let text = self.scanner.string()?;
        if matches!(kind, Kind::String) {
            scalar::put_content(text.as_bytes(), &mut self.out);
            return Some(text.is_empty());
        }

        text.as_ref().clone_into(&mut self.spare);
        let json = Json::String(std::mem::take(&mut self.spare));
        let is_default = scalar::put(kind, &json, &mut self.out).ok();
        if let Json::String(buffer) = json {
            self.spare = buffer;
        }
        is_default
    }

    fn repeated(&mut self, number: u32, element: &Element, depth: usize) -> Option<()> {
        self.separated("[", "]", |pass| pass.element(number, element, depth).map(drop))
    }

    fn packed(&mut self, number: u32, kind: &Kind) -> Option<()> {
        let start = self.out.len();
        let length = self.delimited(number, |pass| {
            pass.separated("[", "]", |pass| pass.scalar(kind).map(drop))
        })?;
        if length == 0 {
            self.out.truncate(start);
        }
        Some(())
    }

    fn map(&mut self, number: u32, key_kind: &Kind, value: &Element, depth: usize) -> Option<()> {
        let mut entries = Vec::new();
        self.entries(|pass, key| {
            let key = scalar::map_key(key_kind, key).ok()?;
            let start = pass.out.len();
            pass.delimited(number, |pass| {
                encode_key(1, key_kind.wire_type(), &mut pass.out);
                scalar::put_map_key(key_kind, &key, &mut pass.out);
                pass.element(2, value, depth).map(drop)
            })?;
            entries.push((key, start..pass.out.len()));
            Some(())
        })?;
        reorder(&mut entries, &mut self.out)
    }

    /// Writes any JSON value as a `google.protobuf.Value`.
    fn value(&mut self, object: &Element, list: &Element, depth: usize) -> Option<()> {
        match self.scanner.peek()? {
            b'{' => return self.element(5, object, depth).map(drop),
            b'[' => return self.element(6, list, depth).map(drop),
            b'"' => put_bytes(3, self.scanner.string()?.as_bytes(), &mut self.out),
            _ if self.scanner.accept("null") => put_varint(1, 0, &mut self.out),
            _ => match self.scanner.literal()? {
                Json::Bool(value) => put_varint(4, value.into(), &mut self.out),
                json => put_double(2, number::to_free_form(&json).ok()?, &mut self.out),
            },
        }
        Some(())
    }

    /// Reads an object. `each` receives a key and must read its value.
    fn entries(&mut self, mut each: impl FnMut(&mut Self, &str) -> Option<()>) -> Option<()> {
        self.separated("{", "}", |pass| {
            let key = pass.scanner.string()?;
            pass.scanner.require(":")?;
            each(pass, &key)
        })
    }

    /// Reads comma-separated items between two brackets. `each` must read one item.
    #[inline]
    fn separated(
        &mut self,
        open: &str,
        close: &str,
        mut each: impl FnMut(&mut Self) -> Option<()>,
    ) -> Option<()> {
        self.scanner.require(open)?;
        if self.scanner.accept(close) {
            return Some(());
        }
        loop {
            each(self)?;
            if !self.scanner.accept(",") {
                return self.scanner.require(close);
            }
        }
    }

    /// Writes a length-delimited field around the output of `content`, and returns its length.
    fn delimited(
        &mut self,
        number: u32,
        content: impl FnOnce(&mut Self) -> Option<()>,
    ) -> Option<usize> {
        encode_key(number, WireType::LengthDelimited, &mut self.out);
        // Most lengths fit one byte. Longer content is moved once its length is known.
        self.out.push(0);
        let start = self.out.len();
        content(self)?;

        let end = self.out.len();
        let length = end - start;
        let extra = encoded_len_varint(length as u64) - 1;
        if extra > 0 {
            self.out.resize(end + extra, 0);
            self.out.copy_within(start..end, start + extra);
        }
        encode_varint(length as u64, &mut &mut self.out[start - 1..]);
        Some(length)
    }
}

/// Sorts the adjacent `parts` at the end of `out` by key. Returns `None` if a key is repeated.
fn reorder<K: Ord>(parts: &mut [(K, Range<usize>)], out: &mut Vec<u8>) -> Option<()> {
    let is_ascending = |parts: &[(K, Range<usize>)]| parts.is_sorted_by(|a, b| a.0 < b.0);
    if is_ascending(parts) {
        return Some(());
    }

    let start = parts[0].1.start;
    parts.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    let unsorted = out.split_off(start);
    for (_, place) in &*parts {
        out.extend_from_slice(&unsorted[place.start - start..place.end - start]);
    }
    is_ascending(parts).then_some(())
}
