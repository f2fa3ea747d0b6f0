//! The compiler's input: contracts from a broker or a folder, and a target language.
//!
//! Nothing is checked here; the module `ir` resolves it. Bytes are raw descriptor sets, as SCHEMA_GET
//! returns them.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use qwerq_contracts::{StoredFiles, bundled};

/// One queue's active contract.
#[derive(Debug, Clone)]
pub struct ContractSource {
    /// The queue's name.
    pub queue: String,
    /// The contract's version; 0 when no broker has numbered it yet.
    pub version: u32,
    /// Full name of the message type, without a leading dot.
    pub message_type: String,
    /// Full name of the reply type, for queues that answer a CALL.
    pub reply_type: Option<String>,
    /// Full name of the type that a handler returns with its ack. A contract has at most one of
    /// `reply_type` and this.
    pub result_type: Option<String>,
    /// The registry's content address of the contract; [`UNKNOWN_FINGERPRINT`] when no broker has
    /// computed it yet.
    pub fingerprint: [u8; 32],
    /// A `google.protobuf.FileDescriptorSet` with all imports.
    pub descriptor_set: Bytes,
}

impl ContractSource {
    /// Whether its message type, or a type in it, has a value rule that a broker evaluates.
    #[must_use]
    pub fn has_value_rules(&self) -> bool {
        if !self.may_have_value_rules() {
            return false;
        }
        let Ok(files) = StoredFiles::of_set(self.descriptor_set.clone()) else { return false };
        let contract = files.contract(&self.message_type, None, self.fingerprint);
        contract.is_ok_and(|contract| contract.value_rules().count() > 0)
    }

    /// Whether its files mention `validate.proto`. Most schemas do not, and this check is much
    /// faster than linking them.
    #[must_use]
    pub fn may_have_value_rules(&self) -> bool {
        memchr::memmem::find(&self.descriptor_set, bundled::VALIDATE.as_bytes()).is_some()
    }
}

/// The fingerprint of a contract that no broker has seen. Clients that hold it declare no contract,
/// so that the broker validates against the active version.
pub const UNKNOWN_FINGERPRINT: [u8; 32] = [0; 32];

/// A target language.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Language {
    /// Go: protoc-gen-go compatible messages, typed clients and the runtime.
    Go(GoOptions),
    /// Java: the files of [`Language::Proto`], a typed `Queues` class and the library behind it.
    Java(ProtoOptions),
    /// .proto files: the contracts, and a gRPC service for each queue.
    Proto(ProtoOptions),
    /// Python: protoc compatible messages, type stubs and typed clients.
    Python(Runtime),
    /// prost types and clients over the crate `qwerq`.
    Rust,
    /// Messages in the form of protoc-gen-es and clients over a runtime that is part of the output.
    TypeScript(TypeScriptOptions),
}

/// Options for an output of .proto files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProtoOptions {
    /// The Java package of the services. Defaults to `queues`.
    pub java_package: Option<String>,
    /// The Go import path of the output folder. With it, every file gets a `go_package`.
    pub go_module: Option<String>,
}

/// Options for TypeScript output.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TypeScriptOptions {
    /// The file extension used in TypeScript import paths.
    pub import_suffix: ImportSuffix,
    /// Generates enums as constant objects, like protoc-gen-es's `erasable_syntax` option, so that
    /// stripping the types leaves valid JavaScript.
    pub erasable_syntax: bool,
    /// Maps .proto names or `*` patterns to the location of existing `_pb` files, which are
    /// imported instead of generated. A location is a package or a folder relative to the output,
    /// such as `../gen`. Its layout must match the .proto import paths.
    pub files: BTreeMap<String, String>,
    /// Selects whether the client runtime is copied into the output or imported as a package.
    pub runtime: Runtime,
}

/// How TypeScript names the files that it imports.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ImportSuffix {
    /// `./order_pb.js`: what Node and browsers load after compiling. Most bundlers understand it
    /// too.
    #[default]
    Js,
    /// `./order_pb.ts`: for Deno, Bun, and Node that strips types.
    Ts,
    /// `./order_pb`: for bundlers that expect no extension.
    None,
}

/// Selects whether the client runtime is copied into the output or imported as a package.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Runtime {
    /// Copy the runtime into the output folder.
    Copy,
    /// Import the runtime from a package that the program depends on.
    Package,
}

impl Runtime {
    /// The default for an output. It must stay `Copy` even after the packages are published:
    /// existing projects import the copied files, which `gen` would otherwise delete.
    pub const DEFAULT: Runtime = Runtime::Copy;
}

impl Default for Runtime {
    fn default() -> Runtime {
        Runtime::DEFAULT
    }
}

/// Options for Go output.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GoOptions {
    /// The import path of the output folder, such as `example.com/shop/queues`.
    pub module: String,
    /// Maps .proto names or `*` patterns to Go import paths, like protoc-gen-go's `M` option.
    /// Append `;name` if the package name differs from the last path element. Packages outside
    /// `module` are imported instead of generated.
    pub files: BTreeMap<String, String>,
    /// Selects whether the client runtime is copied into the output or imported as a package.
    pub runtime: Runtime,
    /// Whether to include the OpenTelemetry hooks with a copied runtime.
    pub otel: bool,
}

impl GoOptions {
    /// Returns the default options for an output folder with this import path.
    #[must_use]
    pub fn of(module: impl Into<String>) -> GoOptions {
        GoOptions { module: module.into(), ..GoOptions::default() }
    }
}

/// The input to one compiler run.
#[derive(Debug, Clone)]
pub struct Request {
    /// The target language.
    pub language: Language,
    /// The contracts to emit clients for, in any order.
    pub contracts: Vec<ContractSource>,
    /// Schemas of which every message is emitted, whether a queue carries it or not.
    pub types: Option<TypeSource>,
}

/// Schemas without queues.
#[derive(Debug, Clone, Default)]
pub struct TypeSource {
    /// The names of the files, inside the descriptor set, whose messages are wanted.
    pub roots: Vec<String>,
    /// A `google.protobuf.FileDescriptorSet` with all imports.
    pub descriptor_set: Bytes,
    /// The file to use for each type that has several definitions, by full name. Defaults to the
    /// first.
    pub definitions: BTreeMap<String, String>,
}
