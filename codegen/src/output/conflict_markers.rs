//! Splits a text with merge conflict markers into the two versions that were merged.

/// The length of Git's markers, unless an attribute makes them longer.
const MARKER_LENGTH_MIN: usize = 7;

/// The part of a conflict that a line belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Section {
    Outside,
    Ours,
    /// The common ancestor, which the `diff3` style adds.
    Base,
    Theirs,
}

/// Returns our and their version of a text. Both include the changes that merged cleanly.
pub(crate) fn sides(text: &str) -> [String; 2] {
    let mut ours = String::new();
    let mut theirs = String::new();
    let mut section = Section::Outside;
    // The markers of a nested conflict are longer than those around it.
    let mut length = 0;

    for line in text.split_inclusive('\n') {
        let run = |marker: u8| line.bytes().take_while(|byte| *byte == marker).count();
        match section {
            Section::Outside if run(b'<') >= MARKER_LENGTH_MIN => {
                length = run(b'<');
                section = Section::Ours;
            }
            Section::Outside => {
                ours.push_str(line);
                theirs.push_str(line);
            }
            Section::Ours if run(b'|') == length => section = Section::Base,
            Section::Ours | Section::Base if run(b'=') == length => section = Section::Theirs,
            Section::Theirs if run(b'>') == length => section = Section::Outside,
            Section::Ours => ours.push_str(line),
            Section::Base => {}
            Section::Theirs => theirs.push_str(line),
        }
    }
    [ours, theirs]
}

/// Returns whether the text has the markers that open and close a conflict.
pub(crate) fn has_conflict(text: &str) -> bool {
    ["<<<<<<<", ">>>>>>>"].iter().all(|marker| text.lines().any(|line| line.starts_with(marker)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_conflict_style_yields_both_versions() {
        for conflict in [
            "<<<<<<< HEAD\nours\n=======\ntheirs\n>>>>>>> main\n",
            "<<<<<<< HEAD\nours\n||||||| base\nold\n=======\ntheirs\n>>>>>>> main\n",
            "<<<<<<<<< HEAD\nours\n=========\ntheirs\n>>>>>>>>> main\n",
            "<<<<<<< HEAD\nours\n|||||||\n<<<<<<<<< a\n=========\nb\n>>>>>>>>> b\n=======\ntheirs\n\
             >>>>>>> main\n",
        ] {
            let text = format!("first\n{conflict}last\n");
            assert!(has_conflict(&text), "{text}");
            assert_eq!(sides(&text), ["first\nours\nlast\n", "first\ntheirs\nlast\n"], "{text}");
        }
    }
}
