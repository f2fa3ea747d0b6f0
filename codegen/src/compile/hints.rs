//! Suggests fixes for common mistakes in .proto source.

use std::path::Path;

use prost_reflect::DescriptorPool;
use prost_types::FileDescriptorProto;
use qwerq_contracts::bundled::{self, VALIDATE};
use similar::get_close_matches;

use super::common_types;
use super::parse::{
    parse,
    tokens::{self, split_tokens},
};
use crate::descriptor::qualified;

/// The well-known files whose types are used in ordinary messages.
const WELL_KNOWN: [&str; 7] = [
    "google/protobuf/any.proto",
    "google/protobuf/duration.proto",
    "google/protobuf/empty.proto",
    "google/protobuf/field_mask.proto",
    "google/protobuf/struct.proto",
    "google/protobuf/timestamp.proto",
    "google/protobuf/wrappers.proto",
];

/// Scalar types, each with its lowercase names in other languages.
const SCALARS: [(&str, &[&str]); 7] = [
    ("string", &["str", "text", "varchar"]),
    ("bool", &["boolean"]),
    ("bytes", &["blob", "binary"]),
    ("int32", &["i32", "int16", "int8", "short"]),
    ("int64", &["i64", "int", "integer", "long", "bigint"]),
    ("float", &["f32", "float32"]),
    ("double", &["f64", "float64"]),
];

/// The beginnings of the parser's errors for a statement without a semicolon.
const MISSING_SEMICOLON: [&str; 4] =
    ["expected ';'", "expected '.' or ';'", "expected ',' or ';'", "expected 'to', ',' or ';'"];

/// The minimum similarity, from 0 to 1, for suggesting an import path. Most of it is the folder.
const SIMILARITY_MIN: f32 = 0.9;

/// No suggestion is computed for a longer import path.
const PATH_BYTES_MAX: usize = 100;

/// Returns a fix for the error `message`, which is at `place` (line and column) of `source`.
pub(super) fn for_error(
    message: &str,
    source: &str,
    place: Option<(usize, usize)>,
) -> Option<String> {
    let before = place.map(|place| text_before(source, place)).unwrap_or_default();
    if let Some(name) = undefined_name(message) {
        if scalar(name).is_some() && statement_keyword(&before) == Some("rpc") {
            return Some("an rpc takes and returns messages: define or import one".to_owned());
        }
        let general =
            "check the spelling and the package, and that the file which defines it is imported";
        let specific = scalar(name).or_else(|| bundled_definition(name, source));
        return Some(specific.unwrap_or_else(|| general.to_owned()));
    }

    let expects_semicolon = MISSING_SEMICOLON.iter().any(|start| message.starts_with(start));
    if expects_semicolon && let Some(line) = unfinished_line(&before) {
        return Some(format!("add `;` at the end of line {line}"));
    }

    let help = if message.starts_with("import cycle") {
        "move what both files need into a third file that both import"
    } else if message.starts_with("fields must have a label")
        && split_tokens(source).next() != Some("syntax")
    {
        "begin the file with `syntax = \"proto3\";`"
    } else if message == "invalid token" {
        "retype or remove this character; pasted text may have curly quotes or invisible spaces"
    } else if message == "expected '=', but found '-'" {
        "write `_` instead of `-` in a name"
    } else if message.contains("but found '-'") || message.contains("is not supported") {
        "if protoc accepts this file, pass the descriptor set that `protoc --include_imports \
         --descriptor_set_out` writes"
    } else {
        return None;
    };
    Some(help.to_owned())
}

/// Returns the name of the type or option that an error message reports as undefined.
pub(crate) fn undefined_name(message: &str) -> Option<&str> {
    let name = message.strip_prefix("name '")?.strip_suffix("' is not defined")?;
    Some(name.trim_start_matches('.'))
}

/// Returns a fix if the import path `missing` is a misspelling of a well-known file.
pub(crate) fn misspelled_import(missing: &str) -> Option<String> {
    if missing.len() > PATH_BYTES_MAX {
        return None;
    }
    let mut path = missing.to_lowercase();
    if !path.ends_with(".proto") {
        path.push_str(".proto");
    }

    let similar = get_close_matches(path.as_str(), &WELL_KNOWN, 1, SIMILARITY_MIN);
    let longer = WELL_KNOWN.iter().find(|known| Path::new(known).ends_with(&path));
    let meant = longer.or(similar.first())?;
    Some(format!("did you mean `import \"{meant}\";`?"))
}

/// Returns the names of the top-level types and options of `file`, without its package.
pub(crate) fn definitions(file: &FileDescriptorProto) -> impl Iterator<Item = &str> {
    let messages = file.message_type.iter().map(|message| message.name());
    let enums = file.enum_type.iter().map(|enumeration| enumeration.name());
    let options = file.extension.iter().map(|extension| extension.name());
    messages.chain(enums).chain(options)
}

/// Returns whether `source` has the import path `path` outside of comments.
fn imports(source: &str, path: &str) -> bool {
    split_tokens(source).any(|token| token.trim_matches(['"', '\'']) == path)
}

fn scalar(name: &str) -> Option<String> {
    let name = name.to_lowercase();
    let (meant, _) = SCALARS
        .iter()
        .find(|(scalar, others)| *scalar == name || others.contains(&name.as_str()))?;
    Some(format!("did you mean `{meant}`?"))
}

/// Returns the steps that make `source` use the bundled type or option `name`.
fn bundled_definition(name: &str, source: &str) -> Option<String> {
    let (path, full_name) = find_bundled(name)?;
    match (full_name == name, imports(source, path)) {
        (true, false) => Some(format!("add `import \"{path}\";`")),
        (false, false) => Some(format!(
            "for the bundled definition, write `{full_name}` and add `import \"{path}\";`"
        )),
        (false, true) => Some(format!("did you mean `{full_name}`?")),
        // The project has its own copy of the file, which lacks the definition.
        (true, true) => None,
    }
}

/// Returns the import path and the full name of a bundled definition.
fn find_bundled(name: &str) -> Option<(&'static str, String)> {
    let (package, short_name) = name.rsplit_once('.').unwrap_or(("", name));
    if package.is_empty() || package.starts_with("google") || package == "protobuf" {
        for path in WELL_KNOWN {
            let file = DescriptorPool::global().get_file_by_name(path)?;
            let mut names = definitions(file.file_descriptor_proto());
            if let Some(meant) = names.find(|own| own.eq_ignore_ascii_case(short_name)) {
                return Some((path, qualified(file.package_name(), meant)));
            }
        }
    }

    // In the other packages, a bare name such as `Status` would match by coincidence.
    let folder =
        if package.is_empty() { "google/type".to_owned() } else { package.replace('.', "/") };
    let validate = bundled::text(VALIDATE).map(|text| (VALIDATE, text));
    for (path, text) in common_types::FILES.iter().copied().chain(validate) {
        if !path.starts_with(&folder) || !text.contains(short_name) {
            continue;
        }
        let file = parse(path, text).ok()?.file.proto;
        if definitions(&file).any(|own| own == short_name) {
            return Some((path, qualified(file.package(), short_name)));
        }
    }
    None
}

/// Returns the source up to a line and column, with `\n` for every kind of line ending.
fn text_before(source: &str, (line, column): (usize, usize)) -> String {
    let source = source.replace("\r\n", "\n").replace('\r', "\n");
    let mut lines = source.split_inclusive('\n');
    let mut text: String = lines.by_ref().take(line.saturating_sub(1)).collect();
    text.extend(lines.next().unwrap_or_default().chars().take(column.saturating_sub(1)));
    text
}

/// Returns the first token of the statement that `text` leaves unfinished.
fn statement_keyword(text: &str) -> Option<&str> {
    let mut first = None;
    for token in split_tokens(text) {
        first = if matches!(token, ";" | "{" | "}") { None } else { first.or(Some(token)) };
    }
    first
}

/// Returns the line of the last token, unless that is the last line of `text`.
fn unfinished_line(text: &str) -> Option<usize> {
    let last = tokens::read(text).tokens.pop()?;
    text[last.end..].contains('\n').then(|| text[..last.end].lines().count())
}
