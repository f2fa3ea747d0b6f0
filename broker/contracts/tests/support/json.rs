//! The schemas of the JSON tests.

use std::path::Path;

use prost_reflect::{DescriptorPool, MessageDescriptor};
use protox::Compiler;
use protox::file::{ChainFileResolver, GoogleFileResolver, IncludeFileResolver};

pub(crate) fn pool() -> DescriptorPool {
    let mut resolver = ChainFileResolver::new();
    resolver.add(GoogleFileResolver::new());
    resolver
        .add(IncludeFileResolver::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/json")));
    let mut compiler = Compiler::with_file_resolver(resolver);
    compiler.include_imports(true).open_file("modern.proto").expect("it compiles");
    // Decode the set again, because the compiler's own pool has not interpreted all options.
    DescriptorPool::decode(compiler.encode_file_descriptor_set().as_slice()).expect("it links")
}

pub(crate) fn descriptor(pool: &DescriptorPool, name: &str) -> MessageDescriptor {
    pool.get_message_by_name(name).unwrap_or_else(|| panic!("there is a message {name}"))
}
