//! One text to a FileDescriptorProto, whose names and options are as they were written.
//!
//! `protox` parses. Where it refuses what protoc takes, it gets another spelling, and the
//! descriptor gets back what was written (`put_back`); where it takes what protoc refuses, a breach
//! is noted. `statements` finds both, `edits` keeps the places right. `protox` knows no editions,
//! so `editions` spells them as proto2.

mod editions;
mod edits;
mod oneofs;
mod put_back;
mod statements;
mod tokens;

use prost_types::FileDescriptorProto;
use protox::file::File;
use qwerq_contracts::{Breach, editions::RETAIN_OPTIONS};

use self::{edits::Lines, statements::Statements};
use super::edition::{Edition, hand_features_to_entries};
use super::mistake::Mistake;

/// A file whose names and options are as they were written.
#[derive(Debug)]
pub(super) struct ParsedFile {
    pub(super) proto: FileDescriptorProto,
    /// `None`: it has a `syntax`.
    pub(super) edition: Option<Edition>,
}

/// What has become of a text.
pub(super) struct Parsed {
    pub(super) file: ParsedFile,
    /// What new contracts must not do, though it leaves no trace in the descriptor.
    pub(super) breaches: Vec<Breach>,
}

/// Parses the text of the file that imports call `name`.
pub(super) fn parse(name: &str, text: &str) -> Result<Parsed, Mistake> {
    let tokens = tokens::read(text);
    let lines = Lines::new(text);
    let found = Statements::read(text, &tokens.tokens);
    if let Some((at, message)) = found.refusal {
        return Err(Mistake::in_file(name, Some(lines.place(at)), message));
    }
    if let Some((at, import)) = found.bad_import {
        return Err(Mistake::bad_import(name, lines.place(at), &import));
    }
    let mut edits = found.edits;
    // `protox` drops blank lines of comments. An asterisk keeps them: in front of a line it is no
    // part of the comment.
    tokens.blank_lines.iter().for_each(|at| edits.replace(*at, *at, "*"));
    let edited = edits.apply(text);
    let file =
        File::from_source(name, &edited.text).map(FileDescriptorProto::from).map_err(|error| {
            // Only the Debug text carries the place.
            let said = format!("{error:?}");
            let (place, message) = split_place(&said, name).unwrap_or((None, &said));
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
            Mistake::in_file(name, Some(place), message)
        })?;
    let mut file = edited.with_original_places(file);
    put_back::put_back(&mut file, &found.originals, &lines);
    oneofs::name_synthetic(&mut file);
    let breach = |(at, message): (usize, String)| Breach {
        file: name.to_owned(),
        place: Some(lines.place(at)),
        message,
    };
    let control =
        tokens.control_character.map(|at| (at, "a text has no control characters".to_owned()));
    let edition = found.syntax.map(|syntax| {
        file.syntax = Some("editions".to_owned());
        file.message_type.iter_mut().for_each(hand_features_to_entries);
        // The labels that were added for the parser stand nowhere.
        file.source_code_info.iter_mut().for_each(|info| {
            info.location.retain(|at| !matches!(at.span[..], [_, from, to] if from == to))
        });
        let visibility = put_back::by_path(&file, &found.visibility, &lines);
        let before = &text[..tokens.tokens.first().map_or(0, |token| token.start)];
        let retains_options = before.lines().any(|line| line.trim() == RETAIN_OPTIONS);
        Edition { syntax, option_imports: found.option_imports, visibility, retains_options }
    });
    let breaches: Vec<Breach> = found.breaches.into_iter().chain(control).map(breach).collect();
    // No text in an edition was ever accepted with a breach.
    if let Some(breach) = breaches.first().filter(|_| edition.is_some()) {
        return Err(Mistake::of_breach(breach));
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
