//! Compiles the .proto files of the services, which describe them to reflection and to JSON.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prost_reflect::DescriptorPool;
use prost_types::FileDescriptorSet;
use protox::file::{
    ChainFileResolver, DescriptorSetFileResolver, File, FileResolver, GoogleFileResolver,
};
use qwerq_contracts::rpc::{SHARED_PATH, SHARED_SOURCE, Service};

use crate::health;

/// The path of the file that [`envelope`] returns.
const ENVELOPE_PATH: &str = "qwerq/rpc/v1/envelope.proto";

const HEALTH_PATH: &str = "grpc/health/v1/health.proto";

/// The files that are the same for all queues.
pub(crate) static SHARED: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let sources = [(HEALTH_PATH, health::SOURCE), (ENVELOPE_PATH, &envelope())];
    compile(&sources, FileDescriptorSet::default()).expect("these files are tested")
});

/// Returns the file of a service whose payloads are bytes. Every queue's service equals it on the
/// wire.
fn envelope() -> String {
    let bytes = "optional bytes";
    let service = Service { name: "Queue", published: bytes, taken: "bytes", result: Some(bytes) };
    format!("syntax = \"proto3\";\npackage qwerq.rpc.v1;\nimport \"{SHARED_PATH}\";\n{service}")
}

/// Compiles `sources`, each a path and a text. They may import the shared types, the well-known
/// ones, and `imports`.
pub(crate) fn compile(
    sources: &[(&str, &str)],
    imports: FileDescriptorSet,
) -> Result<DescriptorPool, protox::Error> {
    let texts = sources.iter().copied().chain([(SHARED_PATH, SHARED_SOURCE)]);
    let mut resolver = ChainFileResolver::new();
    resolver.add(Texts(texts.map(|(path, text)| (path.to_owned(), text.to_owned())).collect()));
    resolver.add(DescriptorSetFileResolver::new(imports));
    resolver.add(GoogleFileResolver::new());

    let mut compiler = protox::Compiler::with_file_resolver(resolver);
    compiler.include_source_info(true).open_files(sources.iter().map(|(path, _)| path))?;
    Ok(compiler.descriptor_pool())
}

/// The texts of files, by their paths.
struct Texts(BTreeMap<String, String>);

impl FileResolver for Texts {
    fn open_file(&self, path: &str) -> Result<File, protox::Error> {
        let text = self.0.get(path).ok_or_else(|| protox::Error::file_not_found(path))?;
        File::from_source(path, text)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn rpc_rs_is_current() {
        let ours = SHARED.files().filter(|file| file.name() != HEALTH_PATH);
        let file = ours.map(|file| file.file_descriptor_proto().clone()).collect();
        let out = tempfile::tempdir().expect("a temporary directory");
        prost_build::Config::new()
            .bytes(["."])
            .btree_map(["."])
            .boxed(".qwerq.rpc.v1.QueueMessage.options")
            .out_dir(out.path())
            .compile_fds(FileDescriptorSet { file })
            .expect("prost-build generates");

        let fresh = std::fs::read_to_string(out.path().join("qwerq.rpc.v1.rs")).expect("a file");
        let committed = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/rpc.rs");
        if std::env::var_os("QWERQ_BLESS").is_some() {
            std::fs::write(&committed, &fresh).expect("src/rpc.rs is writable");
        }
        let current = std::fs::read_to_string(&committed).unwrap_or_default();
        assert!(current == fresh, "src/rpc.rs is stale: run `cargo xtask bless`");
    }
}
