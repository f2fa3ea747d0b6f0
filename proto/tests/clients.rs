//! The opcodes and error codes of the TypeScript and Python clients, and Python's messages.
//! `cargo xtask bless` rewrites them.
//!
//! TypeScript's messages and Go's files need the compiler, so tests of `codegen` write them.

use std::path::Path;

use prost_reflect::{Cardinality, DescriptorPool, FieldDescriptor, Kind};
use qwerq_proto::{ErrorCode, Opcode};

use crate::support;

pub(crate) const MADE: &str = "Made from the crate qwerq-proto by `cargo xtask bless`.";

/// The messages that the Python client uses. A message stands before those that have a list of it.
const PYTHON_MESSAGES: &str = "Hello HelloAck Header Error Parts Part PublishItem Publish \
    PublishResult PublishAck StartAt Reads Consume ConsumeAck Credit Settle Recall RefusedLease \
    Settled Fetch Unsubscribe SubscriptionEnded Done GoAway Call CallResponse Cancel QueueOptions \
    QueueCreate QueueCopy QueueName QueueInfo Searched Purged GroupRequest CommitOffset Peek \
    CancelDelayed DelayedCancelled DeadLetters Redrive Redriven ClusterMember ClusterStatusResponse \
    MessageStatus MessageStatusResponse Progress PauseFor OptionChanges Control Pause Controlled \
    Controls ScheduleSet ScheduleName ScheduleList ScheduleTime ScheduleRun ScheduleInfo \
    ScheduleListResponse SourceFile SchemaRegister SchemaGet SchemaVersion SchemaResponse \
    SchemaList SchemaListResponse FieldDescriptor TypeDescriptor Descriptors";

/// The last field that the Python client reads of these messages. It skips the others.
const PYTHON_LAST_FIELDS: [(&str, u32); 8] = [
    ("QueueInfo", 10),
    ("ClusterMember", 3),
    ("ClusterStatusResponse", 12),
    ("Control", 6),
    ("Controls", 2),
    ("SchemaGet", 3),
    ("SchemaVersion", 10),
    ("SchemaResponse", 3),
];

#[test]
fn the_typescript_runtimes_opcodes_and_codes_are_current() {
    compare("typescript/runtime/src/opcode.ts", &typescript_opcodes());
    compare("typescript/runtime/src/codes.ts", &typescript_codes());
}

#[test]
fn the_python_runtimes_opcodes_codes_and_messages_are_current() {
    compare("python/runtime/qwerq/opcode.py", &python_opcodes());
    compare("python/runtime/qwerq/codes.py", &python_codes());
    compare("python/runtime/qwerq/wire.py", &python_messages(&support::pool()));
}

pub(crate) fn compare(file: &str, fresh: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../sdk-templates").join(file);
    if std::env::var_os("QWERQ_BLESS").is_some() {
        std::fs::write(&path, fresh).expect("the runtime's folder is writable");
    }
    assert!(
        std::fs::read_to_string(&path).unwrap_or_default() == fresh,
        "sdk-templates/{file} is stale: run `cargo xtask bless`"
    );
}

pub(crate) fn lines<T>(items: impl IntoIterator<Item = T>, line: impl Fn(T) -> String) -> String {
    items.into_iter().map(|item| line(item) + "\n").collect()
}

fn typescript_opcodes() -> String {
    let constants =
        lines(Opcode::ALL, |opcode| format!("export const {opcode:?} = {:#04x};", *opcode as u8));
    format!(
        "// {MADE}
//
// The numbers of all frames: `import * as Opcode`. What each one carries and what answers it is in docs/reference/protocol.md.
//
// One constant each, so that bundlers put the number where it is used and leave the others out.

{constants}"
    )
}

fn typescript_codes() -> String {
    let names = lines(ErrorCode::ALL, |code| format!("  | {:?}", code.name()));
    let numbers = lines(ErrorCode::ALL, |code| format!("  {:?}: {},", code.name(), *code as u32));
    format!(
        "// {MADE}

/** The broker's error codes. Each has a page, docs/errors/CODE.md. */
export type BrokerErrorCode =
{};

/** The number of each code. */
export const NUMBERS: Readonly<Record<string, number>> = {{
{numbers}}};
",
        names.trim_end()
    )
}

fn python_opcodes() -> String {
    let constants =
        lines(Opcode::ALL, |opcode| format!("{} = {:#04X}", opcode.name(), *opcode as u8));
    format!(
        r#"# {MADE}
"""The one-byte frame opcodes, as listed in docs/reference/protocol.md. Numbers are never reused."""

from __future__ import annotations

{constants}
_NAMES = {{
    number: name
    for name, number in list(globals().items())
    if name.isupper() and isinstance(number, int)
}}


def name_of(opcode: int) -> str:
    """Returns the name of an opcode."""
    return _NAMES.get(opcode, f"opcode {{opcode:#04x}}")
"#
    )
}

fn python_codes() -> String {
    let numbers = lines(ErrorCode::ALL, |code| format!("    {:?}: {},", code.name(), *code as u32));
    format!(
        r#"# {MADE}
"""The broker's error codes and their numbers. Each has a page, docs/errors/CODE.md."""

from __future__ import annotations

__all__ = ["NUMBERS"]

NUMBERS = {{
{numbers}}}
"#
    )
}

fn python_messages(pool: &DescriptorPool) -> String {
    let mut names: Vec<&str> = PYTHON_MESSAGES.split_whitespace().collect();
    let classes: String = names.iter().map(|name| python_class(pool, name)).collect();
    names.sort_unstable();
    let names = lines(names, |name| format!("    {name:?},"));
    let roles = pool.get_enum_by_name("qwerq.v1.Role").expect("wire.proto has roles");
    let roles = lines(roles.values(), |role| format!("{} = {}", role.name(), role.number()));
    format!(
        r#"# {MADE}
"""The protocol messages. `publish`, `lease` and `delivery_decoder` have codecs for the hot paths.

These are plain dataclasses, so the runtime neither needs a protobuf library nor registers types in
one. Fields are declared in number order, and state their number only after a gap. `codec` encodes
them according to their annotations, and omits fields that are None.
"""

from __future__ import annotations

from dataclasses import dataclass, field

__all__ = [
{names}]

{roles}{classes}"#
    )
}

fn python_class(pool: &DescriptorPool, name: &str) -> String {
    let message = pool
        .get_message_by_name(&format!("qwerq.v1.{name}"))
        .unwrap_or_else(|| panic!("wire.proto has no message {name}"));
    let last =
        PYTHON_LAST_FIELDS.iter().find(|(of, _)| *of == name).map_or(u32::MAX, |(_, last)| *last);
    let mut fields: Vec<FieldDescriptor> =
        message.fields().filter(|field| field.number() <= last).collect();
    fields.sort_by_key(FieldDescriptor::number);

    let mut body = String::new();
    let mut expected = 1;
    for field in &fields {
        let mut declaration = python_type_and_default(field);
        if field.number() != expected {
            let (annotation, default) = declaration.split_once(" = ").expect("it has a default");
            let metadata = format!("{{\"number\": {}}}", field.number());
            declaration = format!("{annotation} = field(default={default}, metadata={metadata})");
        }
        body.push_str(&format!("    {}: {declaration}\n", field.name()));
        expected = field.number() + 1;
    }
    format!(
        "\n\n@dataclass\nclass {name}:\n{}",
        if fields.is_empty() { "    pass\n" } else { &body }
    )
}

fn python_type_and_default(field: &FieldDescriptor) -> String {
    if field.is_map() {
        return "dict[str, str] = field(default_factory=dict[str, str])".to_owned();
    }
    let kind = field.kind();
    let name = field.full_name();
    let is_repeated = field.cardinality() == Cardinality::Repeated;
    let (element, default) = match &kind {
        Kind::Message(message) => {
            assert!(
                PYTHON_MESSAGES.split_whitespace().any(|known| known == message.name()),
                "PYTHON_MESSAGES lacks the type of {name}"
            );
            (message.name(), "None")
        }
        Kind::String => ("str", "\"\""),
        Kind::Bytes => ("bytes", "b\"\""),
        _ if is_repeated => panic!("codec.py cannot read {name}: it is packed"),
        Kind::Bool => ("bool", "False"),
        Kind::Enum(values) if values.name() == "Role" => ("int", "ROLE_CONSUME"),
        Kind::Uint32 | Kind::Uint64 | Kind::Enum(_) => ("int", "0"),
        _ => panic!("codec.py cannot read {name}: it is of the type {kind:?}"),
    };
    if is_repeated {
        format!("list[{element}] = field(default_factory=list[{element}])")
    } else if field.supports_presence() {
        format!("{element} | None = None")
    } else {
        format!("{element} = {default}")
    }
}
