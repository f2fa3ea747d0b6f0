//! Validates queue and group names. Mirrors `proto/src/name.rs`, to avoid depending on that crate.

use syn::LitStr;

/// Longest name, in bytes.
const NAME_BYTES_MAX: usize = 251;

/// Fails if `name` is not a valid queue or group name.
pub(crate) fn check(name: &LitStr) -> syn::Result<()> {
    if is_valid(&name.value()) {
        return Ok(());
    }
    let what = format!(
        "invalid name {:?}: use 1 to {NAME_BYTES_MAX} characters from A-Z a-z 0-9 . _ -, starting \
         with a letter or digit",
        name.value()
    );
    Err(syn::Error::new(name.span(), what))
}

fn is_valid(name: &str) -> bool {
    let bytes = name.as_bytes();
    (1..=NAME_BYTES_MAX).contains(&bytes.len())
        && bytes[0].is_ascii_alphanumeric()
        && bytes
            .iter()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_follow_the_naming_rule_are_valid() {
        for good in ["a", "orders.created", "A_b-C.9", &"x".repeat(251)] {
            assert!(is_valid(good), "{good}");
        }
        for bad in ["", ".a", "_a", "-a", "a b", "a/b", "ä", "a\n", "<a>", &"x".repeat(252)] {
            assert!(!is_valid(bad), "{bad}");
        }
    }
}
