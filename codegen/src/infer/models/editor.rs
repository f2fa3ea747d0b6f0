//! Inserts and removes statements in .proto source, and leaves all other text as it is.

use std::collections::BTreeMap;
use std::ops::Range;

use qwerq_proto::printable;

/// Pending edits. Spans are byte ranges of whole statements in the original text.
pub(super) struct Editor<'a> {
    text: &'a str,
    /// The text to insert at each offset, and the offset at which the original resumes.
    edits: BTreeMap<usize, (String, usize)>,
}

impl<'a> Editor<'a> {
    pub(super) fn new(text: &'a str) -> Editor<'a> {
        Editor { text, edits: BTreeMap::new() }
    }

    pub(super) fn insert(&mut self, at: usize, text: &str) {
        self.replace(at..at, text);
    }

    pub(super) fn replace(&mut self, span: Range<usize>, text: &str) {
        let (inserted, end) = self.edits.entry(span.start).or_default();
        inserted.push_str(text);
        *end = span.end.max(*end);
    }

    /// Inserts lines after the statement that ends at `end`, and after its trailing comment.
    pub(super) fn insert_after(&mut self, end: usize, lines: &str) {
        let at = end + self.trailer(end).map_or(0, str::len);
        self.insert(at, &format!("\n{}", lines.trim_end()));
    }

    /// Inserts lines before the closing brace of a block, indented like its other contents.
    pub(super) fn append(&mut self, block: &Range<usize>, lines: &str) {
        if lines.is_empty() {
            return;
        }

        let outer = self.indentation(block.start).unwrap_or_default();
        let mut inner = format!("{outer}  ");
        if let Some(line) = self.text[block.clone()].lines().nth(1) {
            let width = line.len() - line.trim_start().len();
            if width > outer.len() {
                line[..width].clone_into(&mut inner);
            }
        }

        let brace = block.end - 1;
        let lines = indent(lines, &inner);
        match self.indentation(brace) {
            Some(indentation) => self.insert(brace - indentation.len(), &lines),
            None => self.insert(brace, &format!("\n{lines}{outer}")),
        }
    }

    /// Adds a comment to the statement, unless it has one or shares its line.
    pub(super) fn document(&mut self, span: &Range<usize>, doc: &str) {
        let Some(indentation) = self.indentation(span.start) else { return };
        let line = span.start - indentation.len();
        if self.comments_start(line) == line && !self.text[..line].trim_end().ends_with("*/") {
            self.insert(line, &indent(&comment(doc), indentation));
        }
    }

    /// Removes a statement with its line comments, and returns those comments.
    pub(super) fn remove(&mut self, span: &Range<usize>) -> String {
        let (Some(indentation), Some(trailer)) =
            (self.indentation(span.start), self.trailer(span.end))
        else {
            self.replace(span.clone(), "");
            return String::new();
        };

        let start = self.comments_start(span.start - indentation.len());
        self.replace(start..span.end + trailer.len() + 1, "");
        let mut comments = String::new();
        for line in format!("{}{trailer}", &self.text[start..span.start]).trim().lines() {
            comments += line.trim();
            comments.push('\n');
        }
        comments
    }

    /// Applies the edits, except for those inside a removed span.
    pub(super) fn finish(self) -> String {
        let mut edited = String::new();
        let mut copied = 0;
        for (&start, (inserted, end)) in &self.edits {
            if start >= copied {
                edited += &self.text[copied..start];
                edited += inserted;
                copied = *end;
            }
        }
        edited + &self.text[copied..]
    }

    /// Returns the whitespace before `at`, if nothing else precedes it on its line.
    fn indentation(&self, at: usize) -> Option<&'a str> {
        let before = self.text[..at].trim_end_matches([' ', '\t']);
        before.ends_with('\n').then(|| &self.text[before.len()..at])
    }

    /// Returns the rest of the line after `at`, if it is blank or a line comment.
    fn trailer(&self, at: usize) -> Option<&'a str> {
        let (rest, _) = self.text[at..].split_once('\n')?;
        (rest.trim().is_empty() || rest.trim().starts_with("//")).then_some(rest)
    }

    /// Returns the start of the line comments directly above the line that begins at `start`.
    fn comments_start(&self, mut start: usize) -> usize {
        for line in self.text[..start].split_inclusive('\n').rev() {
            if !line.trim_start().starts_with("//") {
                break;
            }
            start -= line.len();
        }
        start
    }
}

/// Formats documentation as line comments.
pub(super) fn comment(doc: &str) -> String {
    let mut comment = String::new();
    for line in doc.trim().lines() {
        comment += format!("// {}", printable::line(line)).trim_end();
        comment.push('\n');
    }
    comment
}

/// Formats a block, such as a message, whose `body` is a sequence of whole lines.
pub(super) fn block(keyword: &str, name: &str, body: &str) -> String {
    if body.is_empty() {
        return format!("{keyword} {name} {{}}\n");
    }
    format!("{keyword} {name} {{\n{}}}\n", indent(body.trim_start(), "  "))
}

fn indent(lines: &str, indentation: &str) -> String {
    let mut indented = String::new();
    for line in lines.lines() {
        indented += format!("{indentation}{line}").trim_end();
        indented.push('\n');
    }
    indented
}
