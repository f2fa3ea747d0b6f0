//! Comments of a schema as docstrings.

use std::collections::HashMap;

use prost_types::{FileDescriptorProto, source_code_info::Location};

use crate::ir::comments;

/// A file's comments, by the paths of its elements.
pub(super) struct Comments<'a>(HashMap<&'a [i32], &'a Location>);

impl<'a> Comments<'a> {
    pub(super) fn of(file: &'a FileDescriptorProto) -> Comments<'a> {
        let locations = file.source_code_info.iter().flat_map(|info| &info.location).rev();
        Comments(locations.map(|location| (location.path.as_slice(), location)).collect())
    }

    /// Returns an element's leading and trailing comments as docstring lines.
    pub(super) fn docstring(&self, path: &[i32], indent: &str) -> Vec<String> {
        let Some(location) = self.0.get(path) else { return Vec::new() };
        docstring(&comments::text(location), indent)
    }
}

/// The lines of a docstring; none for no text.
pub(super) fn docstring(text: &str, indent: &str) -> Vec<String> {
    let text = text.trim_matches('\n').replace('\\', "\\\\");
    let would_end_it = text.contains("\"\"\"") || text.ends_with('"');
    let text = if would_end_it { text.replace('"', "\\\"") } else { text };
    let lines: Vec<&str> = text.lines().collect();
    let place =
        |line: &str| if line.is_empty() { String::new() } else { format!("{indent}{line}") };
    match lines.as_slice() {
        [] => Vec::new(),
        [line] if line.trim().is_empty() => Vec::new(),
        [line] => vec![format!("{indent}\"\"\"{line}\"\"\"")],
        [first, rest @ ..] => {
            let head = format!("{indent}\"\"\"{first}");
            std::iter::once(head)
                .chain(rest.iter().map(|line| place(line)))
                .chain([format!("{indent}\"\"\"")])
                .collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_never_becomes_code() {
        assert_eq!(docstring("", ""), Vec::<String>::new());
        assert_eq!(docstring("say \"\"\"\\", "  "), [r#"  """say \"\"\"\\""""#]);
        assert_eq!(docstring("say \"a\"", "  "), [r#"  """say \"a\"""""#]);
        assert_eq!(docstring("\"a\" it says", ""), ["\"\"\"\"a\" it says\"\"\""]);
        assert_eq!(docstring("a\n\nb", "  "), ["  \"\"\"a", "", "  b", "  \"\"\""]);
    }
}
