//! The tables of docs/reference/protocol.md: opcodes from `src/opcode/table.rs`, messages from the
//! comments of wire.proto, and the options of a queue from `src/queue_option.rs`.
//! `cargo xtask bless` rewrites them.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use prost_reflect::{Cardinality, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};
use qwerq_proto::queue_option::QUEUE_OPTIONS;
use qwerq_proto::{ErrorCode, Opcode};

use crate::support;

const OPCODES: &str = "<!-- Made from proto/src/opcode/table.rs by `cargo xtask bless`. -->\n";
const MESSAGES: &str =
    "<!-- Made from proto/proto/qwerq/v1/wire.proto by `cargo xtask bless`. -->\n";

#[test]
fn the_tables_of_the_page_are_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/protocol.md");
    let page = std::fs::read_to_string(&path).expect("docs/reference/protocol.md is there");
    let (prose, behind) = page.split_once(OPCODES).expect("the page marks its opcodes");
    let table: usize =
        behind.split_inclusive('\n').take_while(|line| line.starts_with('|')).map(str::len).sum();

    // Messages are the last section.
    let (between, _) = behind[table..].split_once(MESSAGES).expect("the page marks its messages");
    let fresh = format!("{prose}{OPCODES}{}{between}{MESSAGES}{}", opcodes(), messages());
    if std::env::var_os("QWERQ_BLESS").is_some() {
        std::fs::write(&path, fresh).expect("the page is writable");
    } else {
        assert!(
            page == fresh,
            "the tables of docs/reference/protocol.md are stale: run `cargo \
            xtask bless`"
        );
    }
}

/// The facts of each row as text, without blanks.
macro_rules! facts {
    ($($section:ident {
        $($name:ident = $value:literal, $text:literal, $sender:ident, $message:ident $(-> $reply:ident)? $({ $($facts:tt)* })?;)*
    })*) => {
        const FACTS: &[(&str, &str)] = &[$($(($text, concat!("," $($(, stringify!($facts))*)?)),)*)*];
    };
}

qwerq_proto::opcode_table!(facts);

#[test]
fn the_page_names_the_requests_that_need_a_request_id() {
    let page = include_str!("../../docs/reference/protocol.md");
    let sentence = page
        .split("\n\n")
        .find(|paragraph| paragraph.contains("so they must have a request id"))
        .expect("the page says it");
    let words: Vec<_> = sentence.split(|c: char| !c.is_ascii_uppercase() && c != '_').collect();
    for (name, facts) in FACTS {
        assert_eq!(words.contains(name), facts.contains(",id:"), "{name}");
    }
}

fn opcodes() -> String {
    let mut table =
        "| opcode | name | sender | message | answered by |\n|---|---|---|---|---|\n".to_owned();
    for opcode in Opcode::ALL {
        let number = *opcode as u8;
        let name = opcode.name();
        let sender = opcode.sender();
        let message = opcode.message();
        let answer = format!("{} ", opcode.answer());
        writeln!(
            table,
            "| {number:#04x} | {name} | {sender} | `{message}` | {}|",
            answer.trim_start()
        )
        .expect("a string takes all");
    }
    table
}

/// The comments of wire.proto by the place of what they are about.
struct Comments(BTreeMap<Vec<i32>, String>);

impl Comments {
    /// The comment in one line, with a link where it names an error.
    fn of(&self, name: &str, place: &[i32]) -> String {
        let comment = self
            .0
            .get(place)
            .unwrap_or_else(|| panic!("wire.proto does not say what {name} means"));
        let line = comment.lines().map(str::trim).collect::<Vec<_>>().join(" ");
        ErrorCode::ALL.iter().map(|code| code.name()).fold(line.trim().to_owned(), |line, error| {
            line.replace(&format!("`{error}`"), &format!("[`{error}`](../errors/{error}.md)"))
        })
    }
}

/// A section for each message and enum, in the order of wire.proto.
fn messages() -> String {
    let pool = support::pool();
    let file = pool.get_file_by_name("qwerq/v1/wire.proto").expect("it was compiled");
    let info =
        file.file_descriptor_proto().source_code_info.as_ref().expect("it was compiled from text");
    let comments = info
        .location
        .iter()
        .filter_map(|location| Some((location.path.clone(), location.leading_comments.clone()?)));
    let comments = Comments(comments.collect());
    let line_of = |place: &[i32]| {
        info.location
            .iter()
            .find(|location| location.path == place)
            .map(|location| location.span[0])
    };
    let messages = file
        .messages()
        .map(|message| (line_of(message.path()), section_of_message(&message, &comments)));
    let enums =
        file.enums().map(|values| (line_of(values.path()), section_of_enum(&values, &comments)));
    let mut sections: Vec<_> = messages.chain(enums).collect();
    sections.sort();
    sections.into_iter().map(|(_, section)| section).collect::<Vec<_>>().join("\n")
}

fn section_of_message(message: &MessageDescriptor, comments: &Comments) -> String {
    let mut section =
        format!("### `{}`\n\n{}\n", message.name(), comments.of(message.name(), message.path()));
    if message.fields().len() == 0 {
        section.push_str("\nIt has no fields.\n");
        return section;
    }

    section.push_str("\n| # | field | type | meaning |\n|---|---|---|---|\n");
    let mut fields: Vec<FieldDescriptor> = message.fields().collect();
    fields.sort_by_key(FieldDescriptor::number);
    for field in fields {
        let number = field.number();
        let name = field.name();
        let option = QUEUE_OPTIONS
            .iter()
            .find(|option| message.name() == "QueueOptions" && option.number == number);
        let meaning = option.map_or_else(
            || comments.of(field.full_name(), field.path()),
            |option| option.field_description(),
        );
        writeln!(section, "| {number} | `{name}` | {} | {meaning} |", type_of(&field))
            .expect("a string takes all");
    }
    section
}

fn section_of_enum(values: &EnumDescriptor, comments: &Comments) -> String {
    let comment = comments.of(values.name(), values.path());
    let mut section =
        format!("### `{}`\n\n{comment}\n\n| # | value | meaning |\n|---|---|---|\n", values.name());
    for value in values.values() {
        let meaning = comments.of(value.name(), value.path());
        writeln!(section, "| {} | `{}` | {meaning} |", value.number(), value.name())
            .expect("a string takes all");
    }
    section
}

/// A field's type as the page writes it.
fn type_of(field: &FieldDescriptor) -> String {
    if field.is_map() {
        let Kind::Message(entry) = field.kind() else { unreachable!("a map is made of entries") };
        let key = entry.map_entry_key_field();
        let value = entry.map_entry_value_field();
        return format!("map&lt;{}, {}&gt;", type_of(&key), type_of(&value));
    }

    let kind = match field.kind() {
        Kind::Message(message) => message.name().to_owned(),
        Kind::Enum(values) => values.name().to_owned(),
        scalar => format!("{scalar:?}").to_lowercase(),
    };
    if field.cardinality() == Cardinality::Repeated {
        return format!("repeated {kind}");
    }

    match field.containing_oneof() {
        Some(oneof) if oneof.is_synthetic() => format!("optional {kind}"),
        Some(_) => format!("oneof {kind}"),
        None => kind,
    }
}
