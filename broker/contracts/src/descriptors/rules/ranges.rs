//! Checks reserved ranges and extension ranges: each must ascend, and no two may overlap.

use super::{breach::Findings, part};
use crate::descriptor_proto::{EnumDescriptor, MessageDescriptor};
use crate::editions::Syntax;

#[derive(Clone, Copy, PartialEq, Eq)]
enum RangeKind {
    Reserved,
    Extensions,
}

/// An inclusive range.
struct Range {
    first: i32,
    last: i32,
    kind: RangeKind,
    /// Its descriptor path: the field number of the list, and the index in it.
    path: [i32; 2],
}

impl Range {
    fn shown(&self) -> String {
        let numbers = if self.first == self.last {
            self.first.to_string()
        } else {
            format!("{} to {}", self.first, self.last)
        };
        match self.kind {
            RangeKind::Reserved => format!("reserved {numbers}"),
            RangeKind::Extensions => format!("extensions {numbers}"),
        }
    }
}

pub(super) fn check_message(found: &mut Findings, message: &MessageDescriptor, syntax: Syntax) {
    if syntax == Syntax::Proto3 && !message.extension_range.is_empty() {
        found.add(
            &[part::EXTENSION_RANGE, 0],
            "a proto3 message cannot have extension ranges; use proto2, or a field of type \
             google.protobuf.Any",
        );
    }

    let lists = [
        (RangeKind::Reserved, part::RESERVED_RANGE, &message.reserved_range),
        (RangeKind::Extensions, part::EXTENSION_RANGE, &message.extension_range),
    ];
    let ranges = lists.into_iter().flat_map(|(kind, list, ranges)| {
        (0..).zip(ranges).map(move |(at, range)| Range {
            first: range.start,
            last: range.end.saturating_sub(1),
            kind,
            path: [list, at],
        })
    });
    check(found, ranges.collect());
}

pub(super) fn check_enum(found: &mut Findings, enumeration: &EnumDescriptor) {
    let range = |(at, range): (i32, &crate::descriptor_proto::Range)| Range {
        first: range.start,
        last: range.end,
        kind: RangeKind::Reserved,
        path: [part::ENUM_RESERVED_RANGE, at],
    };
    check(found, (0..).zip(&enumeration.reserved_range).map(range).collect());
}

fn check(found: &mut Findings, mut ranges: Vec<Range>) {
    ranges.retain(|range| {
        let is_range = range.first <= range.last;
        if !is_range {
            found.add(
                &range.path,
                format!(
                    "a range must go from the lower number to the higher one: `{} to {}`",
                    range.last, range.first
                ),
            );
        }
        is_range
    });
    ranges.sort_by_key(|range| range.first);
    let mut highest: Option<&Range> = None;
    for range in &ranges {
        if let Some(before) = highest.filter(|before| range.first <= before.last) {
            // The error points at the range that was declared later.
            let (later, earlier) =
                if (before.kind as u8, before.path[1]) > (range.kind as u8, range.path[1]) {
                    (before, range)
                } else {
                    (range, before)
                };
            found.add(&later.path, format!("`{}` overlaps `{}`", later.shown(), earlier.shown()));
        }
        if highest.is_none_or(|before| range.last > before.last) {
            highest = Some(range);
        }
    }
}
