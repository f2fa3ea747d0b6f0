//! Restores values that were rewritten for the parser, matching them by source position.

use std::collections::HashMap;

use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};

use super::edits::Lines;

/// A source value that was replaced before parsing.
#[derive(Debug, Clone)]
pub(super) enum Original {
    ReservedName(String),
    /// The first or last number of a range.
    ReservedNumber(i32),
    TypeName(String),
}

/// `originals` are by their offset in the text.
pub(super) fn put_back(
    file: &mut FileDescriptorProto,
    originals: &[(usize, Original)],
    lines: &Lines<'_>,
) {
    if originals.is_empty() {
        return;
    }
    let by_place: HashMap<(usize, usize), &Original> =
        originals.iter().map(|(at, original)| (lines.span(*at), original)).collect();
    let places = file.source_code_info.take();
    for location in places.iter().flat_map(|info| &info.location) {
        let [line, column, ..] = location.span[..] else { continue };
        let (Ok(line), Ok(column)) = (usize::try_from(line), usize::try_from(column)) else {
            continue;
        };
        if let Some(original) = by_place.get(&(line, column)) {
            set(file, &location.path, original);
        }
    }
    file.source_code_info = places;
}

/// Re-keys `noted` from the source offset of each definition's name to its descriptor path.
pub(super) fn by_path<T: Copy>(
    file: &FileDescriptorProto,
    noted: &[(usize, T)],
    lines: &Lines<'_>,
) -> HashMap<Vec<i32>, T> {
    let by_place: HashMap<(usize, usize), T> =
        noted.iter().map(|(at, what)| (lines.span(*at), *what)).collect();
    let locations = file.source_code_info.iter().flat_map(|info| &info.location);
    let found = locations.filter_map(|location| {
        let ([line, column, ..], [definition @ .., 1]) = (&location.span[..], &location.path[..])
        else {
            return None;
        };
        Some((
            definition.to_vec(),
            *by_place.get(&(usize::try_from(*line).ok()?, usize::try_from(*column).ok()?))?,
        ))
    });
    found.collect()
}

fn set(file: &mut FileDescriptorProto, path: &[i32], original: &Original) -> Option<()> {
    match *path {
        [4, at, ref rest @ ..] => in_message(item(&mut file.message_type, at)?, rest, original),
        [5, at, ref rest @ ..] => in_enum(item(&mut file.enum_type, at)?, rest, original),
        [7, at, 6] => type_name(item(&mut file.extension, at)?, original),
        _ => None,
    }
}

fn in_message(message: &mut DescriptorProto, path: &[i32], original: &Original) -> Option<()> {
    match (path, original) {
        ([3, at, rest @ ..], _) => in_message(item(&mut message.nested_type, *at)?, rest, original),
        ([4, at, rest @ ..], _) => in_enum(item(&mut message.enum_type, *at)?, rest, original),
        ([2, at, 6], _) => type_name(item(&mut message.field, *at)?, original),
        ([6, at, 6], _) => type_name(item(&mut message.extension, *at)?, original),
        ([9, at, 1], Original::ReservedNumber(number)) => {
            item(&mut message.reserved_range, *at)?.start = Some(*number);
            Some(())
        }
        ([9, at, 2], Original::ReservedNumber(number)) => {
            item(&mut message.reserved_range, *at)?.end = Some(number.saturating_add(1));
            Some(())
        }
        ([10, at], Original::ReservedName(name)) => {
            name.clone_into(item(&mut message.reserved_name, *at)?);
            Some(())
        }
        _ => None,
    }
}

fn in_enum(enumeration: &mut EnumDescriptorProto, path: &[i32], original: &Original) -> Option<()> {
    if let ([5, at], Original::ReservedName(name)) = (path, original) {
        name.clone_into(item(&mut enumeration.reserved_name, *at)?);
    }
    Some(())
}

fn type_name(field: &mut prost_types::FieldDescriptorProto, original: &Original) -> Option<()> {
    if let Original::TypeName(name) = original {
        field.type_name = Some(name.clone());
    }
    Some(())
}

fn item<T>(items: &mut [T], at: i32) -> Option<&mut T> {
    items.get_mut(usize::try_from(at).ok()?)
}
