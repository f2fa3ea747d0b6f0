//! Applies source edits that preserve line numbers, and maps positions back to the original.

use std::borrow::Cow;

use prost_types::FileDescriptorProto;

/// Where lines begin.
pub(super) struct Lines<'a> {
    text: &'a str,
    starts: Vec<usize>,
}

impl<'a> Lines<'a> {
    pub(super) fn new(text: &'a str) -> Lines<'a> {
        Lines {
            text,
            starts: std::iter::once(0)
                .chain(text.match_indices('\n').map(|(at, _)| at + 1))
                .collect(),
        }
    }

    /// Line and column of an offset, from 0, in bytes.
    pub(super) fn span(&self, offset: usize) -> (usize, usize) {
        let line = self.starts.partition_point(|start| *start <= offset) - 1;
        (line, offset - self.starts[line])
    }

    /// Line and column of an offset, from 1, in characters.
    pub(super) fn place(&self, offset: usize) -> (usize, usize) {
        let (line, _) = self.span(offset);
        (
            line + 1,
            String::from_utf8_lossy(&self.text.as_bytes()[self.starts[line]..offset])
                .chars()
                .count()
                + 1,
        )
    }
}

/// Pending replacements, by source offset.
#[derive(Debug, Default)]
pub(super) struct Edits(Vec<Edit>);

#[derive(Debug)]
struct Edit {
    start: usize,
    end: usize,
    with: String,
}

impl Edits {
    pub(super) fn replace(&mut self, start: usize, end: usize, with: impl Into<String>) {
        self.0.push(Edit { start, end, with: with.into() });
    }

    pub(super) fn apply(mut self, text: &str) -> Edited<'_> {
        if self.0.is_empty() {
            return Edited { text: Cow::Borrowed(text), columns: Vec::new() };
        }
        self.0.sort_by_key(|edit| edit.start);
        let mut edited = String::with_capacity(text.len() + 8 * self.0.len());
        let mut columns = Vec::with_capacity(self.0.len());
        let mut copied = 0;
        let mut line = 0;
        let mut line_start = 0;

        // If two edits overlap, the first wins.
        for edit in self.0 {
            if edit.start < copied {
                continue;
            }
            let between = &text[copied..edit.start];
            if let Some(last) = between.rfind('\n') {
                line += between.matches('\n').count();
                line_start = edited.len() + last + 1;
            }

            edited.push_str(between);
            columns.push(Column {
                line,
                column: edited.len() - line_start,
                length: edit.with.len(),
                original: edit.end - edit.start,
            });
            edited.push_str(&edit.with);
            copied = edit.end;
        }
        edited.push_str(&text[copied..]);
        Edited { text: Cow::Owned(edited), columns }
    }
}

/// The zero-based position of a replacement in the edited text.
#[derive(Debug)]
struct Column {
    line: usize,
    column: usize,
    length: usize,
    /// The length of the replaced text.
    original: usize,
}

pub(super) struct Edited<'a> {
    pub(super) text: Cow<'a, str>,
    columns: Vec<Column>,
}

impl Edited<'_> {
    /// Maps a column in the edited text to the original column. Both are zero-based.
    pub(super) fn original_column(&self, line: usize, column: usize) -> usize {
        let from = self.columns.partition_point(|edit| edit.line < line);
        // Bytes added and removed by earlier edits on this line.
        let mut added = 0;
        let mut taken = 0;
        for edit in self.columns[from..]
            .iter()
            .take_while(|edit| edit.line == line && edit.column <= column)
        {
            let within = column - edit.column;
            if within < edit.length {
                return edit.column + taken + within.min(edit.original) - added;
            }
            added += edit.length;
            taken += edit.original;
        }
        column + taken - added
    }

    /// Maps the file's source locations back to the original text.
    pub(super) fn with_original_places(
        &self,
        mut file: FileDescriptorProto,
    ) -> FileDescriptorProto {
        let locations = file.source_code_info.iter_mut().flat_map(|info| &mut info.location);
        for location in locations.filter(|_| !self.columns.is_empty()) {
            let original = |line: i32, column: i32| {
                let original = self.original_column(
                    usize::try_from(line).unwrap_or_default(),
                    usize::try_from(column).unwrap_or_default(),
                );
                i32::try_from(original).unwrap_or(column)
            };
            match location.span[..] {
                [line, from, to] => {
                    location.span = vec![line, original(line, from), original(line, to)]
                }
                [first, from, last, to] => {
                    location.span = vec![first, original(first, from), last, original(last, to)]
                }
                _ => {}
            }
        }
        file
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edited_columns_map_back_to_the_original_text() {
        let mut edits = Edits::default();
        edits.replace(3, 6, "abcde");
        edits.replace(8, 9, "");
        edits.replace(13, 13, " to 4");
        let edited = edits.apply("ab\n012 4 678\nx = 4 [");
        assert_eq!(edited.text, "ab\nabcde 4678\n to 4x = 4 [");
        let columns =
            |line| (0..7).map(|column| edited.original_column(line, column)).collect::<Vec<_>>();
        assert_eq!(columns(1), [0, 1, 2, 3, 3, 3, 4]);
        assert_eq!(edited.original_column(1, 8), 7);
        assert_eq!(columns(2), [0, 0, 0, 0, 0, 0, 1]);
    }

    #[test]
    fn lines_and_columns_are_one_based_and_count_characters() {
        let lines = Lines::new("ab\n\u{e4}b\n");
        assert_eq!((lines.place(0), lines.place(5), lines.place(7)), ((1, 1), (2, 2), (3, 1)));
    }
}
