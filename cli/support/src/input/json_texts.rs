//! Splits lines of text into JSON values. Values may be one per line, pretty-printed over several
//! lines, or the elements of an array. Each is yielded as soon as its last line is read.
//!
//! A malformed value is yielded as one item rather than as separate lines. Values are not
//! interpreted.

use std::collections::VecDeque;
use std::io;

use qwerq_proto::size;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

/// The number of the line on which a value begins, and its text.
pub type Numbered = (u64, io::Result<String>);

/// The expected format of the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// Each line is one item.
    Lines,
    /// Like `Lines`, unless the input begins with a multi-line JSON value.
    LinesOrJson,
    /// JSON values. A top-level array yields its elements.
    Json,
    /// JSON values. A top-level array is a single value.
    JsonWithArrays,
}

pub struct JsonTexts<L> {
    lines: L,
    form: Form,
    bytes_max: usize,
    open: Option<PartialValue>,
    /// The first line number and the indentation of the previous value, if it was malformed.
    broken: Option<(u64, usize)>,
    ready: VecDeque<Numbered>,
}

/// A value whose last line has not been read yet.
#[derive(Default)]
struct PartialValue {
    number: u64,
    text: String,
    lines: u64,
    indentation: usize,
    /// Whether the value is pretty-printed, with only a bracket on its first line.
    is_pretty_printed: bool,
    /// The stack of open brackets, and the last non-whitespace byte.
    brackets: Vec<u8>,
    last: u8,
    failure: Option<io::Error>,
}

impl<L: Iterator<Item = Numbered>> JsonTexts<L> {
    pub fn new(lines: L, form: Form, bytes_max: usize) -> JsonTexts<L> {
        JsonTexts { lines, form, bytes_max, open: None, broken: None, ready: VecDeque::new() }
    }

    fn take_line(&mut self, number: u64, line: io::Result<String>) {
        let line = match (line, &mut self.open) {
            (Ok(line), _) => line,
            (Err(error), Some(open)) if error.kind() == io::ErrorKind::InvalidData => {
                open.failure.get_or_insert(invalid(format!(
                    "line {number} is part of this JSON value: {error}"
                )));
                return;
            }
            (Err(error), _) => {
                self.close();
                return self.ready.push_back((number, Err(error)));
            }
        };
        if self.open.as_ref().is_some_and(|open| open.ends_before(&line)) {
            self.close();
        }

        if self.open.is_none() && !self.begin(number, &line) {
            return;
        }
        let Some(open) = &mut self.open else { return };
        open.add(&line, self.bytes_max);

        // Plain text that merely starts like JSON must not wait for a closing bracket.
        let is_text = self.form == Form::LinesOrJson
            && open.lines.is_power_of_two()
            && !is_unfinished(&open.text);
        if open.brackets.is_empty() || is_text {
            self.close();
        }
    }

    /// Starts a value, or handles a line that does not start one. Returns whether a value is open.
    fn begin(&mut self, number: u64, line: &str) -> bool {
        let content = line.trim();
        let indentation = indentation(line);
        match self.broken {
            _ if content.is_empty() => {}
            _ if self.form == Form::Lines => self.ready.push_back((number, Ok(line.to_owned()))),
            Some((first, outer)) if indentation > outer => {
                self.ready.push_back((
                    number,
                    Err(invalid(format!(
                        "it is part of the invalid JSON that begins on line {first}"
                    ))),
                ));
            }
            _ => {
                self.open = Some(PartialValue {
                    number,
                    indentation,
                    is_pretty_printed: matches!(content, "{" | "["),
                    ..PartialValue::default()
                })
            }
        }
        self.open.is_some()
    }

    fn close(&mut self) {
        let Some(PartialValue { number, text, lines, indentation, failure, .. }) = self.open.take()
        else {
            return;
        };
        let values = values(&text, self.form != Form::JsonWithArrays);
        if self.form == Form::LinesOrJson && failure.is_none() {
            self.form = if lines > 1 && values.is_ok() { Form::Json } else { Form::Lines };
        }

        self.broken = (failure.is_some() || values.is_err()).then_some((number, indentation));
        match (failure, values) {
            (Some(failure), _) => self.ready.push_back((number, Err(failure))),
            _ if self.form == Form::Lines => {
                let lines =
                    (number..).zip(text.split('\n')).filter(|(_, line)| !line.trim().is_empty());
                self.ready.extend(lines.map(|(number, line)| (number, Ok(line.to_owned()))));
            }
            (None, Ok(values)) => {
                let mut number = number;
                let mut counted = 0;
                for value in values {
                    let start = value.as_ptr().addr() - text.as_ptr().addr();
                    number += text[counted..start].matches('\n').count() as u64;
                    counted = start;
                    self.ready.push_back((number, Ok(value.to_owned())));
                }
            }
            (None, Err(_)) if lines == 1 => self.ready.push_back((number, Ok(text.clone()))),
            (None, Err(error)) => {
                let why = error.to_string();
                let why = why.rsplit_once(" at line ").map_or(&*why, |(why, _)| why);
                let line = number + error.line().saturating_sub(1) as u64;
                let column = error.column();
                let last = number + lines - 1;
                self.ready.push_back((
                    number,
                    Err(invalid(format!(
                        "lines {number} to {last} are not JSON: {why} at line \
                        {line}, column {column}"
                    ))),
                ));
            }
        }
    }
}

impl<L: Iterator<Item = Numbered>> Iterator for JsonTexts<L> {
    type Item = Numbered;

    fn next(&mut self) -> Option<Numbered> {
        while self.ready.is_empty() {
            let Some((number, line)) = self.lines.next() else {
                self.close();
                break;
            };
            self.take_line(number, line);
        }
        self.ready.pop_front()
    }
}

impl PartialValue {
    /// Returns whether `line` starts the next value, which means that this one was truncated.
    fn ends_before(&self, line: &str) -> bool {
        let wants_value = matches!(self.last, b':' | b'[')
            || self.last == b',' && self.brackets.last() == Some(&b'[');
        let begins = if self.is_pretty_printed {
            line.trim() == "{"
        } else {
            line.trim_start().starts_with('{')
        };
        begins && !wants_value && indentation(line) <= self.indentation
    }

    fn add(&mut self, line: &str, bytes_max: usize) {
        let mut is_in_string = false;
        let mut is_escaped = false;
        for byte in line.bytes().filter(|byte| !byte.is_ascii_whitespace()) {
            match byte {
                _ if is_escaped => is_escaped = false,
                b'\\' => is_escaped = is_in_string,
                b'"' => is_in_string = !is_in_string,
                b'{' | b'[' if !is_in_string && self.brackets.len() < bytes_max => {
                    self.brackets.push(byte)
                }
                b'}' | b']' if !is_in_string => {
                    self.brackets.pop();
                }
                _ => {}
            }
            self.last = if is_in_string { b'"' } else { byte };
        }

        // If the first line is already malformed, do not wait for further lines.
        if self.lines == 0 && !self.brackets.is_empty() && (is_in_string || !is_unfinished(line)) {
            self.brackets.clear();
        }
        if self.failure.is_none() && self.text.len() + line.len() > bytes_max {
            let most = size::format(bytes_max as u64);
            self.failure = Some(invalid(format!(
                "it is longer than {most}; `jq -c '.[]'` writes each element of an array on a \
                 line of its own"
            )));
            self.text = String::new();
        }

        if self.failure.is_none() {
            self.text.extend([if self.lines == 0 { "" } else { "\n" }, line]);
        }
        self.lines += 1;
    }
}

/// Splits `text` into its JSON values. With `unpacks`, an array is replaced by its elements.
fn values(text: &str, unpacks: bool) -> serde_json::Result<Vec<&str>> {
    let mut values = Vec::new();
    for value in serde_json::Deserializer::from_str(text).into_iter::<&RawValue>() {
        match value?.get() {
            array if unpacks && array.starts_with('[') => {
                values.extend(
                    serde_json::from_str::<Vec<&RawValue>>(array)?.into_iter().map(RawValue::get),
                );
            }
            value => values.push(value),
        }
    }
    Ok(values)
}

/// Returns whether `text` is a valid but incomplete prefix of JSON.
fn is_unfinished(text: &str) -> bool {
    serde_json::Deserializer::from_str(text)
        .into_iter::<IgnoredAny>()
        .find_map(Result::err)
        .is_some_and(|error| error.is_eof())
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Formats each item as its line number and its text without whitespace. `!` stands for an
    /// error, or for a text that would be refused later.
    fn read(form: Form, input: &str) -> String {
        let lines = (1..).zip(input.lines().map(|line| Ok(line.to_owned())));
        let is_fit = |text: &String| {
            form == Form::LinesOrJson || serde_json::from_str::<IgnoredAny>(text).is_ok()
        };
        let shown = |(number, text): Numbered| {
            format!(
                "{number}:{}",
                text.ok()
                    .filter(is_fit)
                    .map_or("!".to_owned(), |text| text.replace([' ', '\n'], ""))
            )
        };
        JsonTexts::new(lines, form, 100).map(shown).collect::<Vec<_>>().join(" ").replace('"', "'")
    }

    #[test]
    fn a_multiline_value_is_one_item_even_if_malformed() {
        for (input, texts) in [
            ("{}\n\n{'a': '{'} {}", "1:{} 3:{'a':'{'} 3:{}"),
            ("{\n  'a': [\n    {}\n  ]\n}\n{\n}", "1:{'a':[{}]} 6:{}"),
            ("{'a':\n{}}", "1:{'a':{}}"),
            ("[\n  {},\n\n  {'a': []}\n]\n[{}]", "2:{} 4:{'a':[]} 6:{}"),
            (
                "{'a': 1\n{}\n{'a': 1,\n{}\n{'a': 'x\n{}\n{oops\n{}",
                "1:! 2:{} 3:! 4:{} 5:! 6:{} 7:! 8:{}",
            ),
            ("{\n'a': [\n{}\n{}\n]\n}\n{}", "1:! 7:{}"),
            ("{\n  'a': [\n    {}", "1:!"),
            ("{\n  'a': 1\n{\n}", "1:! 3:{}"),
            ("  'a': [\n    {}\n  ]", "1:! 2:! 3:!"),
            ("{},\n{}", "1:! 2:{}"),
        ] {
            assert_eq!(read(Form::Json, &input.replace('\'', "\"")), texts, "{input}");
        }
        assert_eq!(
            read(Form::Json, &format!("[\n{}{{}}\n]\n{{}}", "{},\n".repeat(50))),
            "1:! 54:{}"
        );
        assert_eq!(read(Form::JsonWithArrays, "[{},\n{}]"), "1:[{},{}]");
    }

    #[test]
    fn text_stays_in_lines_unless_it_begins_with_indented_json() {
        for (input, texts) in [
            ("[{}, {}]\n{\n}", "1:[{},{}] 2:{ 3:}"),
            ("{\n  text\n\n}", "1:{ 2:text 4:}"),
            ("{", "1:{"),
            ("[\n{},\n{}\n]", "2:{} 3:{}"),
        ] {
            assert_eq!(read(Form::LinesOrJson, input), texts, "{input}");
        }
    }
}
