//! The names of methods, and those that protoc gives to the Java classes of messages.

use heck::ToLowerCamelCase;
use prost_types::DescriptorProto;

use super::features::nests_in_file_class;
use crate::descriptor::qualified;
use crate::ir::whole::WholeFile;
use crate::lower::proto::tree::Tree;

const KEYWORDS: &str = "_ abstract assert boolean break byte case catch char class const continue \
    default do double else enum extends false final finally float for goto if implements import \
    instanceof int interface long native new null package private protected public return short \
    static strictfp super switch synchronized this throw throws transient true try void volatile \
    while";

const OBJECT_METHODS: &[&str] = &[
    "clone",
    "equals",
    "finalize",
    "getClass",
    "hashCode",
    "notify",
    "notifyAll",
    "toString",
    "wait",
];

pub(crate) fn is_keyword(name: &str) -> bool {
    KEYWORDS.split(' ').any(|keyword| keyword == name)
}

/// Returns the method for a name in snake case. One that Java or `taken` has gets a trailing `_`.
pub(super) fn method(words: &str, taken: &[&str]) -> String {
    let name = words.to_lower_camel_case();
    if name.starts_with(char::is_numeric) {
        format!("_{name}")
    } else if is_keyword(&name) || [OBJECT_METHODS, taken].concat().contains(&name.as_str()) {
        format!("{name}_")
    } else {
        name
    }
}

/// Formats a string literal. A JSON name can have any character, and Java reads a Unicode escape of
/// an ASCII character as that character.
pub(super) fn literal(text: &str) -> String {
    let escaped = text.encode_utf16().map(|unit| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii_alphanumeric() || b"._".contains(&byte) => {
            char::from(byte).into()
        }
        Ok(byte) => format!("\\{byte:03o}"),
        Err(_) => format!("\\u{unit:04x}"),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

/// Returns the qualified class of a contract's message.
pub(super) fn class(tree: &Tree, full_name: &str) -> String {
    let file = tree.file_of(&format!(".{full_name}"));
    let file = file.expect("a contract's types were found when it was resolved");
    let options = file.proto.options.clone().unwrap_or_default();
    let package = options.java_package.as_deref().unwrap_or(file.proto.package());
    let inside = full_name[file.proto.package().len()..].trim_start_matches('.');

    // The options are untrusted input, which must not become code. protoc reports a bad name.
    let is_safe = |letter: &char| letter.is_alphanumeric() || "._$".contains(*letter);
    let is_since_2024 = tree.is_since_2024(file);
    let is_nested = match is_since_2024 {
        true => nests_in_file_class(tree.encoded(file), inside),
        false => !options.java_multiple_files(),
    };
    let scope = if is_nested {
        let outer = options.java_outer_classname.clone();
        qualified(package, &outer.unwrap_or_else(|| default_outer(file, is_since_2024)))
    } else {
        package.to_owned()
    };
    qualified(&scope, inside).chars().filter(is_safe).collect()
}

/// Returns the class that holds a file's types by default: its name in camel case, with `Proto`
/// since edition 2024, and before that with `OuterClass` if a declaration has that name.
fn default_outer(file: &WholeFile, is_since_2024: bool) -> String {
    let file = &file.proto;
    let base = file.name().rsplit('/').next().unwrap_or_default();
    let mut name = String::new();
    let mut starts_word = true;
    for letter in base.strip_suffix(".proto").unwrap_or(base).chars() {
        if letter.is_ascii_alphanumeric() {
            name.push(if starts_word { letter.to_ascii_uppercase() } else { letter });
        }
        starts_word = !letter.is_ascii_alphabetic();
    }

    if is_since_2024 {
        return format!("{name}Proto");
    }
    let is_taken = file.message_type.iter().any(|message| declares(message, &name))
        || file.enum_type.iter().any(|it| it.name() == name)
        || file.service.iter().any(|it| it.name() == name);
    if is_taken { format!("{name}OuterClass") } else { name }
}

fn declares(message: &DescriptorProto, name: &str) -> bool {
    message.name() == name
        || message.enum_type.iter().any(|it| it.name() == name)
        || message.nested_type.iter().any(|nested| declares(nested, name))
}
