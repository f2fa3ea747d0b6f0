//! A violation of one of protoc's rules, with its source location.

use std::collections::HashMap;
use std::{cmp::Reverse, fmt};

use bytes::Bytes;
use prost::Message as _;
use prost_types::SourceCodeInfo;

use super::part;
use crate::descriptor_proto::{FieldDescriptor, FileDescriptor, MessageDescriptor};
use crate::descriptors::{error::SchemaError, link::join};
use crate::raw_fields::{RawFields, RawValue};

/// Number of `source_code_info` in a file.
const SOURCE_CODE_INFO: u32 = 9;

/// A rule of protobuf that a file breaks. Its text is `file:line:column: message`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Breach {
    /// The file's import path.
    pub file: String,
    /// The line and column, starting at 1, or `None` if the descriptors have no source locations.
    pub place: Option<(usize, usize)>,
    /// What is wrong, and how to fix it.
    pub message: String,
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file)?;
        if let Some((line, column)) = self.place {
            write!(f, ":{line}:{column}")?;
        }
        write!(f, ": {}", self.message)
    }
}

/// The line and column, from 1, of a descriptor path. A path without a location gets that of its
/// closest ancestor.
#[must_use]
pub fn place(info: &SourceCodeInfo, path: &[i32]) -> Option<(usize, usize)> {
    let around = info.location.iter().filter(|location| path.starts_with(&location.path));
    let [line, column, ..] = around.min_by_key(|location| Reverse(location.path.len()))?.span[..]
    else {
        return None;
    };
    Some((usize::try_from(line).ok()? + 1, usize::try_from(column).ok()? + 1))
}

/// The maximum number of violations to report for one file.
const BREACHES_MAX: usize = 100;

/// The violations in one file, each with its descriptor path.
#[derive(Default)]
pub(super) struct Findings {
    /// The descriptor path of the current element.
    path: Vec<i32>,
    found: Vec<(Vec<i32>, String)>,
}

impl Findings {
    pub(super) fn enter(&mut self, steps: &[i32]) {
        self.path.extend_from_slice(steps);
    }

    pub(super) fn leave(&mut self, steps: usize) {
        self.path.truncate(self.path.len() - steps);
    }

    /// Records a violation. `part` is relative to the current path.
    pub(super) fn add(&mut self, part: &[i32], message: impl Into<String>) {
        if self.found.len() < BREACHES_MAX {
            self.found.push(([&self.path, part].concat(), message.into()));
        }
    }

    pub(super) fn into_breaches(self, file: &str, raw: &Bytes) -> Vec<Breach> {
        if self.found.is_empty() {
            return Vec::new();
        }
        let info = places(raw);
        let breach = |(path, message): (Vec<i32>, String)| Breach {
            file: file.to_owned(),
            place: info.as_ref().and_then(|info| place(info, &path)),
            message,
        };
        self.found.into_iter().map(breach).collect()
    }
}

fn places(raw_file: &Bytes) -> Option<SourceCodeInfo> {
    RawFields::new(raw_file).find_map(|field| match field.value {
        RawValue::Bytes(info) if field.number == SOURCE_CODE_INFO => {
            SourceCodeInfo::decode(info).ok()
        }
        _ => None,
    })
}

/// Converts a linker error into a violation with a source location. Returns `None` if the error is
/// not about a definition.
pub(super) fn of_error(raw_files: &[Bytes], error: &SchemaError) -> Option<Breach> {
    let (file, symbol, message) = match error {
        SchemaError::Invalid { file, symbol, reason } => {
            (file, symbol, format!("`{symbol}`: {reason}"))
        }
        SchemaError::UnknownType { file, symbol, name } => {
            (file, symbol, format!("`{symbol}` refers to `{name}`, which is not defined"))
        }
        SchemaError::DuplicateSymbol { symbol, first, second } => {
            (second, symbol, format!("`{symbol}` is defined in `{first}` already"))
        }
        _ => return None,
    };
    let raw = raw_files.iter().find(|raw| {
        FileDescriptor::decode(Bytes::clone(raw)).is_ok_and(|other| other.name == *file)
    })?;
    let descriptor = FileDescriptor::decode(raw.clone()).ok()?;
    let place = places(raw).and_then(|info| place(&info, &path_of(&descriptor, symbol)));
    Some(Breach { file: file.clone(), place, message })
}

/// Finds the lines of options. It decodes each file once.
pub(crate) struct OptionLines<'a> {
    raw_files: &'a [Bytes],
    /// A cache of each requested file's descriptor, and of the line of each path in it.
    files: HashMap<u32, Option<(FileDescriptor, Lines)>>,
}

type Lines = HashMap<Vec<i32>, i32>;

impl<'a> OptionLines<'a> {
    pub(crate) fn new(raw_files: &'a [Bytes]) -> OptionLines<'a> {
        OptionLines { raw_files, files: HashMap::new() }
    }

    /// The line, from 1, of the element at path `part` below the descriptor of `symbol`.
    pub(crate) fn line(&mut self, file: u32, symbol: &str, part: &[u32]) -> Option<usize> {
        let raw = self.raw_files.get(file as usize)?;
        let decoded = || {
            let mut lines = Lines::new();
            for location in places(raw)?.location {
                // An option such as `int64.gte` has a location, but `int64` has none of its own.
                let around = location.path.split_last().map(|(_, around)| around.to_vec());
                let line = *location.span.first()?;
                lines.entry(around.unwrap_or_default()).or_insert(line);
                lines.insert(location.path, line);
            }
            Some((FileDescriptor::decode(raw.clone()).ok()?, lines))
        };
        let (descriptor, lines) = self.files.entry(file).or_insert_with(decoded).as_ref()?;
        let mut path = path_of(descriptor, symbol);
        path.extend(part.iter().map(|number| number.cast_signed()));
        let line = (1..=path.len()).rev().find_map(|length| lines.get(&path[..length]))?;
        Some(usize::try_from(*line).ok()? + 1)
    }
}

/// The descriptor path of a definition, or of the closest one that encloses it.
fn path_of(file: &FileDescriptor, symbol: &str) -> Vec<i32> {
    fn fields(
        kind: i32,
        scope: &str,
        fields: &[FieldDescriptor],
        symbol: &str,
    ) -> Option<Vec<i32>> {
        (0..)
            .zip(fields)
            .find(|(_, field)| join(scope, &field.name) == symbol)
            .map(|(at, _)| vec![kind, at])
    }
    fn messages(
        kind: i32,
        scope: &str,
        list: &[MessageDescriptor],
        symbol: &str,
    ) -> Option<Vec<i32>> {
        let is_around = |name: &str| {
            symbol.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        let (at, message) =
            (0..).zip(list).find(|(_, message)| is_around(&join(scope, &message.name)))?;
        let name = join(scope, &message.name);
        let enums =
            (0..).zip(&message.enum_type).find(|(_, inner)| join(&name, &inner.name) == symbol);
        let inner = messages(part::NESTED, &name, &message.nested_type, symbol)
            .or_else(|| fields(part::FIELD, &name, &message.field, symbol))
            .or_else(|| fields(part::NESTED_EXTENSION, &name, &message.extension, symbol))
            .or_else(|| enums.map(|(at, _)| vec![part::NESTED_ENUM, at]));
        Some([vec![kind, at], inner.unwrap_or_default()].concat())
    }
    let enums =
        (0..).zip(&file.enum_type).find(|(_, inner)| join(&file.package, &inner.name) == symbol);
    messages(part::MESSAGE, &file.package, &file.message_type, symbol)
        .or_else(|| fields(part::EXTENSION, &file.package, &file.extension, symbol))
        .or_else(|| enums.map(|(at, _)| vec![part::ENUM, at]))
        .unwrap_or_default()
}
