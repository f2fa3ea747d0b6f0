//! Reduces the path in an error to a field name. Indexes and map keys are left out, because they
//! differ from message to message.

use std::borrow::Cow;

/// `lines[3].price` becomes `lines.price`. Paths do not quote a map key, so a key ends at the first
/// `]` that ends a step.
pub(crate) fn field_of(path: &str) -> Cow<'_, str> {
    if !path.contains('[') {
        return Cow::Borrowed(path);
    }
    let mut field = String::new();
    let mut rest = path;
    while let Some((name, key)) = rest.split_once('[') {
        field.push_str(name);
        let ends_step = |at: &usize| matches!(key.as_bytes().get(*at), None | Some(b'.' | b'['));
        rest = key
            .match_indices(']')
            .map(|(at, _)| at + 1)
            .find(ends_step)
            .map_or("", |at| &key[at..]);
    }
    Cow::Owned(field + rest)
}
