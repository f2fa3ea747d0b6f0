//! Runs untrusted descriptor bytes through registration, and through the later uses of a contract.
//!
//! The seeded test beside it and the fuzz target in `broker/contracts/fuzz` share it. It reports a
//! failure by panicking.

use prost::Message as _;
use prost_types::{DescriptorProto, FileDescriptorSet};
use qwerq_contracts::compatibility::{Version, compare};
use qwerq_contracts::json;
use qwerq_contracts::{Contract, Unknown, descriptor_set, lowered};

/// Payloads that may or may not be messages of a type.
const PAYLOADS: &[&[u8]] = &[
    b"",
    b"\x08\x01",
    b"\x0a\x03abc",
    b"\x12\x04\x0a\x02\x08\x01",
    b"\x0b\x08\x01\x0c",
    b"\x0a\xff\xff\xff\xff\x0f",
];

const TEXTS: &[&str] = &[
    "{}",
    "null",
    "1",
    "\"x\"",
    "[{}]",
    r#"{"id":"1","a":null,"text":"x","items":[{}],"@type":"a/b.C"}"#,
];

/// Registers these bytes and exercises the result. Returns whether they are a valid contract.
pub(crate) fn registration(bytes: &[u8]) -> bool {
    let lower = lowered(bytes);
    let mut accepted = false;
    for name in names(bytes) {
        let Ok(contract) = Contract::compile(bytes, &name, None) else { continue };
        accepted = true;
        assert!(lower.is_ok(), "what links can be lowered: {name}");
        assert_eq!(contract.message_type(), name);
        // Restoring the stored files, as at startup, produces the same contract.
        let stored = descriptor_set(contract.files().iter().map(|file| &file.content));
        let again =
            Contract::restore(&stored, &name, None).expect("what was accepted is accepted again");
        assert_eq!(again.fingerprint(), contract.fingerprint(), "{name}");

        let called = Contract::restore(&stored, &name, Some(name.as_str()))
            .expect("a message can be its own reply");
        assert_eq!(called.reply_type(), Some(name.as_str()));
        for payload in PAYLOADS {
            for unknown in [Unknown::Accept, Unknown::Refuse] {
                assert_eq!(
                    contract.validate(payload, unknown),
                    contract.validate_exactly(payload, unknown),
                    "{name} {payload:02x?}"
                );
            }
        }

        let version = Version::compile(&stored, &name, None).expect("what was accepted links");
        assert_eq!(
            compare(&version, &version).map(|changes| changes.len()),
            Ok(0),
            "{name} breaks nobody's {name}"
        );

        // Reading the source locations must not panic.
        let _ = version.places();
        if let Ok(pool) = contract.pool()
            && let Some(descriptor) = pool.get_message_by_name(&name)
        {
            for payload in PAYLOADS {
                if contract.validate(payload, Unknown::Accept).is_ok() {
                    // Any result is fine, as long as the call returns.
                    let _ = json::encode(&descriptor, payload);
                }
            }
            for text in TEXTS {
                let _ = json::decode(&descriptor, text.as_bytes());
            }
        }
    }
    accepted
}

/// Returns the type names to try: the last message of the root file, and a name that no set
/// defines.
fn names(bytes: &[u8]) -> Vec<String> {
    fn collect(scope: &str, message: &DescriptorProto, names: &mut Vec<String>) {
        let name = if scope.is_empty() {
            message.name().to_owned()
        } else {
            format!("{scope}.{}", message.name())
        };
        for nested in &message.nested_type {
            collect(&name, nested, names);
        }
        names.push(name);
    }
    let mut names = Vec::new();
    for file in FileDescriptorSet::decode(bytes).map(|set| set.file).unwrap_or_default() {
        for message in &file.message_type {
            collect(file.package(), message, &mut names);
        }
    }
    names.pop().into_iter().chain(["no.such.Type".to_owned()]).collect()
}
