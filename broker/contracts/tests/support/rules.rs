//! Builds contracts with value rules, and checks payloads against them.

use std::sync::LazyLock;

use bytes::Bytes;
use prost_reflect::DescriptorPool;
use protox::file::{ChainFileResolver, File, FileResolver, GoogleFileResolver};
use qwerq_contracts::{Contract, Unknown, bundled, json};

use super::compile::compile_sources;

/// 2026-01-01T00:00:00Z
pub(crate) const NOW_MS: u64 = 1_767_225_600_000;

/// The first line of the files of these tests.
pub(crate) const HEAD: &str =
    r#"import "buf/validate/validate.proto"; import "google/protobuf/timestamp.proto";"#;

/// validate.proto, compiled once because its options are slow to resolve.
static VALIDATE: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let set = compile_sources(&[(
        bundled::VALIDATE,
        bundled::text(bundled::VALIDATE).expect("it is bundled"),
    )]);
    DescriptorPool::decode(set.as_slice()).expect("the compiler made it")
});

struct Files(Vec<(String, String)>);

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match (self.0.iter().find(|(known, _)| known == name), VALIDATE.get_file_by_name(name)) {
            (Some((_, text)), _) => File::from_source(name, text),
            (None, Some(file)) => {
                Ok(File::decode_file_descriptor_proto(Bytes::from(file.encode_to_vec()))
                    .expect("the library wrote it"))
            }
            (None, None) => Err(protox::Error::file_not_found(name)),
        }
    }
}

/// The descriptor set of the last of these files. They can import validate.proto.
pub(crate) fn set_of(files: &[(&str, &str)]) -> Vec<u8> {
    let mut resolver = ChainFileResolver::new();
    resolver.add(GoogleFileResolver::new());
    resolver.add(Files(
        files.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect(),
    ));
    let mut compiler = protox::Compiler::with_file_resolver(resolver);
    compiler.include_imports(true).include_source_info(true);
    compiler
        .open_file(files.last().expect("there is a file").0)
        .unwrap_or_else(|error| panic!("{error:?}"));
    compiler.encode_file_descriptor_set()
}

/// The contract of the message `M` in these definitions, which begin in line 2 of `m.proto`.
pub(crate) fn contract(syntax: &str, definitions: &str) -> Contract {
    let set = set_of(&[("m.proto", &format!("syntax = '{syntax}'; {HEAD}\n{definitions}"))]);
    Contract::restore(&set, "M", None).expect("it links")
}

pub(crate) fn payload(contract: &Contract, text: &str) -> Vec<u8> {
    let descriptor = contract
        .pool()
        .expect("it has a pool")
        .get_message_by_name(contract.message_type())
        .expect("it is there");
    json::decode(&descriptor, text.as_bytes()).expect("the JSON fits").to_vec()
}

/// The path and the id of each violation. The broker's verdict must be the first of them.
pub(crate) fn broken(contract: &Contract, payload: &[u8]) -> Vec<String> {
    let violations = contract.rule_violations(payload, NOW_MS);
    assert_eq!(
        contract.validate_with_rules(payload, Unknown::Accept, NOW_MS).err().as_ref(),
        violations.first(),
        "{payload:x?}"
    );
    violations.iter().map(|violation| format!("{} {}", violation.path, violation.rule)).collect()
}
