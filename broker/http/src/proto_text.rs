//! The interface to a compiler of .proto text. The broker only checks descriptors and has no
//! compiler. The program that runs it provides one.

use std::collections::BTreeMap;

use qwerq_proto::wire::SourceFile;

/// The result of compiling .proto text.
#[derive(Debug, Clone)]
pub struct CompiledText {
    /// A `google.protobuf.FileDescriptorSet` with all imports.
    pub descriptor_set: Vec<u8>,
    /// The source files that were read.
    pub sources: Vec<SourceFile>,
    /// Full names of the messages of the file that was compiled.
    pub messages: Vec<String>,
}

/// The contract that one rpc of a service becomes, on a queue that accepts calls.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RpcContract {
    /// The queue's name.
    pub queue: String,
    /// Full name of the type of requests.
    pub message_type: String,
    /// Full name of the type of replies.
    pub reply_type: String,
}

/// The result of compiling a service.
#[derive(Debug, Clone)]
pub struct CompiledService {
    /// The descriptors and sources that its contracts share.
    pub text: CompiledText,
    /// One for each rpc that can be called.
    pub contracts: Vec<RpcContract>,
    /// Warnings about the rpcs that get no contract.
    pub warnings: Vec<String>,
}

/// The source of a service or message definition.
#[derive(Debug, Clone)]
pub enum Definition {
    /// .proto source files.
    Text {
        /// The file that contains the definition.
        root: String,
        /// All files, by import path.
        files: BTreeMap<String, String>,
    },
    /// An encoded `google.protobuf.FileDescriptorSet`.
    Descriptors(Vec<u8>),
}

/// A compiler of .proto text.
pub trait ProtoText: Send + Sync {
    /// Estimates the peak memory of [`ProtoText::compile`], in bytes.
    fn memory(&self, root: &str, files: &BTreeMap<String, String>) -> u64;

    /// Compiles the file `root` of `files`, which are keyed by import path.
    ///
    /// # Errors
    /// Returns a message with the error, its location and how to fix it.
    fn compile(&self, root: &str, files: &BTreeMap<String, String>)
    -> Result<CompiledText, String>;

    /// Compiles the contracts of a service's rpcs. Their queue names begin with `prefix`, or else
    /// with the service's name.
    ///
    /// # Errors
    /// Returns a message with the error, its location and how to fix it.
    fn service(
        &self,
        definition: &Definition,
        service: &str,
        prefix: Option<&str>,
    ) -> Result<CompiledService, String>;
}

/// A stub without a compiler, so contracts must be sent as descriptors.
#[cfg(test)]
pub(crate) struct NoProtoText;

#[cfg(test)]
impl ProtoText for NoProtoText {
    fn memory(&self, _: &str, _: &BTreeMap<String, String>) -> u64 {
        0
    }

    fn compile(&self, _: &str, _: &BTreeMap<String, String>) -> Result<CompiledText, String> {
        Err("this broker cannot compile .proto source; send a descriptor set".to_owned())
    }

    fn service(&self, _: &Definition, _: &str, _: Option<&str>) -> Result<CompiledService, String> {
        Err("this broker cannot read service definitions; register each rpc by its message types"
            .to_owned())
    }
}
