//! The interface to a compiler of .proto text. The broker only checks descriptors and has no
//! compiler. The program that runs it provides one.

use std::collections::BTreeMap;

use qwerq_proto::wire::SourceFile;

/// What text compiled to.
#[derive(Debug, Clone)]
pub struct CompiledText {
    /// A `google.protobuf.FileDescriptorSet` with all imports.
    pub descriptor_set: Vec<u8>,
    /// The texts that were read.
    pub sources: Vec<SourceFile>,
    /// Full names of the messages of the file that was compiled.
    pub messages: Vec<String>,
}

/// What one rpc of a service becomes: the contract of a queue that can be called.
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
    /// What its contracts have in common.
    pub text: CompiledText,
    /// One for each rpc that can be called.
    pub contracts: Vec<RpcContract>,
    /// Says which rpcs have none.
    pub warnings: Vec<String>,
}

/// Where a service is defined.
#[derive(Debug, Clone)]
pub enum Definition {
    /// In the file `root` of texts that are named as imports name them.
    Text {
        /// The file.
        root: String,
        /// All of them.
        files: BTreeMap<String, String>,
    },
    /// In an encoded `google.protobuf.FileDescriptorSet`.
    Descriptors(Vec<u8>),
}

/// A compiler of .proto text.
pub trait ProtoText: Send + Sync {
    /// Compiles the file `root` of `files`, which are named as imports name them.
    ///
    /// # Errors
    /// What is wrong, where, and what to do about it.
    fn compile(&self, root: &str, files: &BTreeMap<String, String>)
    -> Result<CompiledText, String>;

    /// The contracts of a service's rpcs; their queues begin with `prefix`, or with the service's
    /// own name.
    ///
    /// # Errors
    /// What is wrong, where, and what to do about it.
    fn service(
        &self,
        definition: &Definition,
        service: &str,
        prefix: Option<&str>,
    ) -> Result<CompiledService, String>;
}

/// No compiler: contracts come as descriptors only.
#[cfg(test)]
pub(crate) struct NoProtoText;

#[cfg(test)]
impl ProtoText for NoProtoText {
    fn compile(&self, _: &str, _: &BTreeMap<String, String>) -> Result<CompiledText, String> {
        Err("this broker cannot compile .proto source; send a descriptor set".to_owned())
    }

    fn service(&self, _: &Definition, _: &str, _: Option<&str>) -> Result<CompiledService, String> {
        Err("this broker cannot read service definitions; register each rpc by its message types"
            .to_owned())
    }
}
