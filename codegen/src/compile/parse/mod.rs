//! Parses one source file into a FileDescriptorProto with unresolved names and options.
//!
//! The parser is `protox`, adjusted to match protoc. Syntax that only protoc accepts is rewritten
//! before parsing and restored in the descriptor (`put_back`). Syntax that only `protox` accepts is
//! recorded as a violation. `statements` finds both cases, `edits` tracks positions, and `editions`
//! rewrites editions as proto2.

mod editions;
mod edits;
pub(crate) mod line_ends;
mod oneofs;
mod put_back;
mod statements;
pub(crate) mod tokens;

use prost_types::FileDescriptorProto;
use protox::file::File;
use qwerq_contracts::{Breach, editions::RETAIN_OPTIONS};

use self::{edits::Lines, statements::Statements};
use super::edition::{Edition, copy_features_to_map_entries};
use super::mistake::SourceError;
use crate::diagnostic::Diagnostic;

/// A parsed file with unresolved names and options.
#[derive(Debug)]
pub(super) struct ParsedFile {
    pub(super) proto: FileDescriptorProto,
    /// The edition, or `None` for proto2 and proto3.
    pub(super) edition: Option<Edition>,
}

/// The result of parsing one file.
pub(super) struct Parsed {
    pub(super) file: ParsedFile,
    /// Rule violations that are visible only in the source. They are errors for new contracts.
    pub(super) breaches: Vec<Breach>,
}

/// Parses the text of the file that imports call `name`.
pub(super) fn parse(name: &str, text: &str) -> Result<Parsed, SourceError> {
    parse_text(name, text)
        .map_err(|error| hidden_code(name, text).as_ref().map_or(error, SourceError::of_breach))
}

/// Returns a warning if a comment hides code behind a stray CR. protoc accepts such a file.
pub(crate) fn hidden_code_warning(name: &str, text: &str) -> Option<Diagnostic> {
    let Breach { file, place, message } = hidden_code(name, text)?;
    Some(Diagnostic::warning(message).at(file, place))
}

fn hidden_code(name: &str, text: &str) -> Option<Breach> {
    // What follows a stray CR in a comment may be prose, which does not parse.
    let revealed =
        line_ends::with_hidden_lines(text).filter(|revealed| parse_text(name, revealed).is_ok())?;
    Some(Breach {
        file: name.to_owned(),
        place: Some(Lines::new(text).place(line_ends::first_hidden_line(text, &revealed))),
        message: "this comment ends with a bare carriage return (CR), so it hides the code after \
            it; save the file with LF or CRLF line endings"
            .to_owned(),
    })
}

fn parse_text(name: &str, text: &str) -> Result<Parsed, SourceError> {
    let tokens = tokens::read(text);
    let lines = Lines::new(text);
    let found = Statements::read(text, &tokens.tokens);
    if let Some((at, message)) = found.refusal {
        return Err(SourceError::in_file(name, Some(lines.place(at)), message));
    }
    if let Some((at, import)) = found.bad_import {
        return Err(SourceError::bad_import(name, lines.place(at), &import));
    }

    let mut edits = found.edits;
    // `protox` drops blank lines in block comments. A leading asterisk preserves the line without
    // becoming part of the comment.
    for at in &tokens.blank_lines {
        edits.replace(*at, *at, "*");
    }
    let edited = edits.apply(text);
    let file =
        File::from_source(name, &edited.text).map(FileDescriptorProto::from).map_err(|error| {
            // Only the Debug text carries the place.
            let report = format!("{error:?}");
            let (place, message) = split_place(&report, name).unwrap_or((None, &report));
            let place = match place {
                Some((line, column)) => (line, edited.original_column(line - 1, column - 1) + 1),
                None if message.contains("comment terminator") => {
                    lines.place(tokens.open_comment.unwrap_or(text.len()))
                }
                None if message.contains("package names") => {
                    lines.place(found.second_package.unwrap_or(text.len()))
                }
                None => lines.place(text.trim_end().len()),
            };
            SourceError::in_file(name, Some(place), message)
        })?;
    let mut file = edited.with_original_places(file);
    put_back::put_back(&mut file, &found.originals, &lines);
    oneofs::name_synthetic(&mut file);
    let breach = |(at, message): (usize, String)| Breach {
        file: name.to_owned(),
        place: Some(lines.place(at)),
        message,
    };
    let control = tokens
        .control_character
        .map(|at| (at, "control characters are not allowed in a .proto file".to_owned()));
    let edition = found.syntax.map(|syntax| {
        file.syntax = Some("editions".to_owned());
        file.message_type.iter_mut().for_each(copy_features_to_map_entries);
        // Labels inserted for the parser have no source location.
        if let Some(info) = &mut file.source_code_info {
            info.location.retain(|at| !matches!(at.span[..], [_, from, to] if from == to));
        }
        let visibility = put_back::by_path(&file, &found.visibility, &lines);
        let before = &text[..tokens.tokens.first().map_or(0, |token| token.start)];
        let retains_options = before.lines().any(|line| line.trim() == RETAIN_OPTIONS);
        Edition { syntax, option_imports: found.option_imports, visibility, retains_options }
    });
    let breaches: Vec<Breach> = found.breaches.into_iter().chain(control).map(breach).collect();

    // No release accepted violations in an edition file, so they are always errors.
    if let Some(breach) = breaches.first().filter(|_| edition.is_some()) {
        return Err(SourceError::of_breach(breach));
    }
    Ok(Parsed { file: ParsedFile { proto: file, edition }, breaches })
}

/// Splits `name:line:column: message`.
fn split_place<'a>(text: &'a str, name: &str) -> Option<(Option<(usize, usize)>, &'a str)> {
    let rest = text.strip_prefix(name)?.strip_prefix(':')?;
    let (place, message) = rest.split_once(": ").unwrap_or(("", rest.trim_start()));
    match place.split_once(':').map(|(line, column)| (line.parse().ok(), column.parse().ok())) {
        Some((Some(line), Some(column))) => Some((Some((line, column)), message)),
        _ => Some((None, rest.trim_start())),
    }
}
