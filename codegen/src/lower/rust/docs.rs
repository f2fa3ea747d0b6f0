//! Adapts schema comments for rustdoc, so that they never become doctests in the user's crate.
//!
//! Comments are changed in the descriptor, before prost-build turns them into doc lines.

use prost_types::FileDescriptorProto;

/// Rewrites every comment of the file.
pub(super) fn tidy(file: &mut FileDescriptorProto) {
    for location in file.source_code_info.iter_mut().flat_map(|info| &mut info.location) {
        for comment in
            [&mut location.leading_comments, &mut location.trailing_comments].into_iter().flatten()
        {
            *comment = tidy_comment(comment);
        }
        location.leading_detached_comments.clear();
    }
}

/// Returns the lines of a doc comment for plain `text`, without `///`.
pub(super) fn lines(text: &str) -> Vec<String> {
    let comment = format!(" {}", text.replace('\n', "\n "));
    tidy_comment(&comment).lines().map(str::to_owned).collect()
}

/// Fences get a language that rustdoc does not run; indented code becomes fenced; no line ends in
/// blanks.
fn tidy_comment(comment: &str) -> String {
    let mut out: Vec<String> = Vec::new();
    // The mark of the open fence, and the blanks that keep a line in the list item around it.
    let mut fence: Option<(String, usize)> = None;
    // Where the block's text begins, and the margin of the list item around it.
    let mut indented: Option<(usize, usize)> = None;
    let mut after_blank = true;

    // Where the text of the list item that the line may belong to begins.
    let mut list: Option<usize> = None;
    for line in comment.lines() {
        let line = line.trim_end().replace('\t', "    ");
        // Only ASCII spaces count as Markdown indentation.
        let text = line.trim_start_matches(' ');
        let indent = (line.len() - text.len()).saturating_sub(1);
        let margin = list.unwrap_or(0);

        // A fence indented by four spaces would be parsed as code.
        let fence_blanks = if indent >= margin + 4 { margin + 1 } else { line.len() - text.len() };
        if let Some((mark, least)) = &fence {
            if fence_mark(text) == Some(text) && text.starts_with(mark) {
                out.push(format!("{:1$}{text}", "", fence_blanks.max(*least)));
                fence = None;
            } else {
                let blanks =
                    if text.is_empty() { 0 } else { (line.len() - text.len()).max(*least) };
                out.push(format!("{:blanks$}{text}", ""));
            }
            continue;
        }

        if let Some((at, margin)) = indented {
            if text.is_empty() || indent >= at {
                out.push(if text.is_empty() {
                    String::new()
                } else {
                    format!("{:margin$}{}", "", in_block(&line[at..]))
                });
                continue;
            }
            close_indented(&mut out, margin);
            indented = None;
        }

        if text.is_empty() {
            after_blank = true;
            out.push(line);
            continue;
        }

        if let Some(mark) = fence_mark(text) {
            let info =
                Some(&text[mark.len()..]).filter(|info| is_other_language(info)).unwrap_or("text");
            out.push(format!("{:fence_blanks$}{mark}{info}", ""));
            fence = Some((
                mark.to_owned(),
                list.filter(|margin| indent >= *margin).map_or(0, |margin| margin + 1),
            ));
            after_blank = false;
            continue;
        }

        if after_blank && indent >= margin + 4 {
            indented = Some((indent, margin));
            out.push(format!("{:margin$} ```text", ""));
            out.push(format!("{:margin$}{}", "", &line[indent..]));
            continue;
        }

        // An empty list item begins a list that the next line can put code into, so it becomes
        // text.
        if list_text(&format!("{text} ")) == Some(text.len() + 1) {
            let (before, sign) = line.split_at(line.len() - 1);
            out.push(format!("{before}\\{sign}"));
            after_blank = false;
            continue;
        }

        match list_text(text) {
            Some(width) => list = Some(indent + width),
            None if after_blank && indent < margin => list = None,
            None => {}
        }

        // Indented code needs no blank line behind a heading.
        after_blank = text.starts_with('#') && text.trim_start_matches('#').starts_with(' ');
        out.push(without_code(&line));
    }

    if let Some((_, margin)) = indented {
        close_indented(&mut out, margin);
    }
    if let Some((mark, least)) = fence {
        out.push(format!("{:1$}{mark}", "", least.max(1)));
    }

    for line in &mut out {
        // prost-build moves lines that are indented one further, which could make code of them.
        if line.starts_with("   ") {
            line.remove(0);
        }
    }
    out.join("\n")
}

/// Escapes a line of indented code so that it cannot close the added fence.
fn in_block(line: &str) -> String {
    if line.trim_start().starts_with("```") {
        line.replacen('`', "\\`", 1)
    } else {
        line.to_owned()
    }
}

/// Prevents a fence or five spaces after a quote or list marker from starting a code block.
fn without_code(line: &str) -> String {
    let text = line.trim_start_matches(|c: char| c.is_ascii_digit() || " >-*+.)".contains(c));
    let mut marks = String::new();
    for c in line[..line.len() - text.len()].chars() {
        if c != ' '
            || !marks
                .strip_suffix("    ")
                .is_some_and(|before| before.ends_with(['>', '-', '*', '+', '.', ')']))
        {
            marks.push(c);
        }
    }
    format!("{marks}{}{text}", if fence_mark(text).is_some() { "\\" } else { "" })
}

/// The three or more backticks or tildes that `text` begins with.
fn fence_mark(text: &str) -> Option<&str> {
    let sign = text.chars().next().filter(|sign| matches!(sign, '`' | '~'))?;
    Some(&text[..text.len() - text.trim_start_matches(sign).len()]).filter(|mark| mark.len() >= 3)
}

/// Whether rustdoc takes what follows a fence for the name of a language that is not Rust.
fn is_other_language(info: &str) -> bool {
    const OF_RUSTDOC: [&str; 7] = [
        "should_panic",
        "no_run",
        "ignore",
        "compile_fail",
        "edition",
        "test_harness",
        "standalone_crate",
    ];
    let is_word = info.starts_with(|c: char| c.is_ascii_alphabetic())
        && info.chars().all(|c| c.is_ascii_alphanumeric() || "_+-#".contains(c));
    is_word
        && !info.starts_with("rust")
        && !info.starts_with("E0")
        && !OF_RUSTDOC.iter().any(|word| info.starts_with(word))
}

/// Ends a block of code before the blank lines that follow it.
fn close_indented(out: &mut Vec<String>, margin: usize) {
    let blanks = out.iter().rev().take_while(|line| line.is_empty()).count();
    out.insert(out.len() - blanks, format!("{:margin$} ```", ""));
}

/// Returns the offset of a list item's text from its marker.
fn list_text(text: &str) -> Option<usize> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let marker = match text.as_bytes().get(digits) {
        Some(b'.' | b')') if digits > 0 => digits + 1,
        Some(b'-' | b'*' | b'+') if digits == 0 => 1,
        _ => return None,
    };
    let blanks = text[marker..].bytes().take_while(|b| *b == b' ').count();
    (blanks > 0).then_some(marker + blanks)
}

#[cfg(test)]
mod tests {
    use super::tidy_comment;

    #[test]
    fn nothing_becomes_a_doc_test() {
        let cases = [
            (" Plain.  \n Second.\n", " Plain.\n Second."),
            (
                " Like:\n\n     {\n       \"a\": 1\n     }\n\n After.",
                " Like:\n\n ```text\n {\n  \"a\": 1\n }\n ```\n\n After.",
            ),
            (" ```\n x\n ```\n", " ```text\n x\n ```"),
            (" ```rust\n x\n", " ```text\n x\n ```"),
            (" ```json\n {}\n ```", " ```json\n {}\n ```"),
            (" - item\n\n   more of the item\n", " - item\n\n  more of the item"),
            (" 1. item\n\n        code\n", " 1. item\n\n   ```text\n   code\n   ```"),
        ];
        for (comment, expected) in cases {
            assert_eq!(tidy_comment(comment), expected, "{comment:?}");
        }
    }
}
