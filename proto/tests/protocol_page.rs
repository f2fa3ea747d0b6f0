//! The tables of docs/reference/protocol.md: opcodes from `src/opcode/table.rs`, and enum values
//! from wire.proto. `cargo xtask bless` rewrites them, and the clients' tests read them.

use std::fmt::Write;
use std::path::Path;

use qwerq_proto::Opcode;

use crate::support;

const OPCODES: &str = "<!-- Made from proto/src/opcode/table.rs by `cargo xtask bless`. -->\n";
const ENUMS: &str = "<!-- Made from proto/proto/qwerq/v1/wire.proto by `cargo xtask bless`. -->\n";

#[test]
fn the_tables_of_the_page_are_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/protocol.md");
    let page = std::fs::read_to_string(&path).expect("docs/reference/protocol.md is there");
    let (prose, behind) = page.split_once(OPCODES).expect("the page marks its opcodes");
    let table: usize =
        behind.split_inclusive('\n').take_while(|line| line.starts_with('|')).map(str::len).sum();

    // The enum values end the page.
    let (between, _) = behind[table..].split_once(ENUMS).expect("the page marks its enum values");
    let fresh = format!("{prose}{OPCODES}{}{between}{ENUMS}{}", opcodes(), enum_values());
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

/// The page refers to these comments instead of describing the messages.
#[test]
fn every_declaration_of_wire_proto_has_a_comment() {
    let pool = support::pool();
    let file = pool.get_file_by_name("qwerq/v1/wire.proto").expect("it was compiled");
    let info =
        file.file_descriptor_proto().source_code_info.as_ref().expect("it was compiled from text");
    let check = |name: &str, path: &[i32]| {
        let location = info.location.iter().find(|location| location.path == path);
        let has_comment = location.is_some_and(|location| location.leading_comments.is_some());
        assert!(has_comment, "{name} has no comment in wire.proto");
    };

    for message in file.messages() {
        check(message.name(), message.path());
        // The options are described in `src/queue_option.rs`.
        if message.name() != "QueueOptions" {
            for field in message.fields() {
                check(field.full_name(), field.path());
            }
        }
    }
    for values in file.enums() {
        check(values.name(), values.path());
        for value in values.values() {
            check(value.name(), value.path());
        }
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

fn enum_values() -> String {
    let pool = support::pool();
    let file = pool.get_file_by_name("qwerq/v1/wire.proto").expect("it was compiled");
    let mut table = "| number | name |\n|---|---|\n".to_owned();
    for values in file.enums() {
        for value in values.values() {
            writeln!(table, "| {} | `{}` |", value.number(), value.name())
                .expect("a string takes all");
        }
    }
    table
}
