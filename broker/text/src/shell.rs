//! Quotes arguments for commands that a user may paste into a shell.

/// Returns `text` as a single word of a POSIX shell, quoted only if necessary.
#[must_use]
pub fn shell_word(text: &str) -> String {
    let is_plain = !text.is_empty()
        && text.chars().all(|next| next.is_ascii_alphanumeric() || "-_.:@/".contains(next));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}
