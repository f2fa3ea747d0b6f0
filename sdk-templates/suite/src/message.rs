//! Which message each opcode carries, with its descriptor.

use std::sync::OnceLock;

use anyhow::{Context, Result};
use prost_reflect::{DescriptorPool, MessageDescriptor};
use protox::file::{File, FileResolver};
use qwerq_proto::Opcode;

const FILE: &str = "qwerq/v1/wire.proto";
const TEXT: &str = include_str!("../../../proto/proto/qwerq/v1/wire.proto");

struct Embedded;

impl FileResolver for Embedded {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        if name == FILE {
            File::from_source(name, TEXT)
        } else {
            Err(protox::Error::file_not_found(name))
        }
    }
}

/// Returns the protocol's descriptors. The first call compiles them.
pub(crate) fn pool() -> &'static DescriptorPool {
    static POOL: OnceLock<DescriptorPool> = OnceLock::new();
    POOL.get_or_init(|| {
        let mut compiler = protox::Compiler::with_file_resolver(Embedded);
        let files = compiler.open_file(FILE).expect("wire.proto compiles").file_descriptor_set();
        DescriptorPool::from_file_descriptor_set(files).expect("its descriptors hold together")
    })
}

/// The opcode of that name, such as `PUBLISH`.
///
/// # Errors
/// When there is none.
pub(crate) fn opcode(name: &str) -> Result<Opcode> {
    Opcode::ALL
        .iter()
        .copied()
        .find(|opcode| opcode.name() == name)
        .with_context(|| format!("the protocol has no opcode {name}"))
}

/// The message that an opcode carries.
pub(crate) fn descriptor(opcode: Opcode) -> MessageDescriptor {
    let name = opcode.message();
    pool()
        .get_message_by_name(&format!("qwerq.v1.{name}"))
        .expect("wire.proto has every message that an opcode carries")
}
