//! The compiler of .proto text that the broker is given for what comes over HTTP: the same that `schema register` uses.

use std::collections::BTreeMap;

use qwerq_codegen::compile::{Compiled, compile_texts, read_descriptor_set};
use qwerq_http::proto_text::{CompiledService, CompiledText, Definition, ProtoText};
use qwerq_proto::wire::SourceFile;

use crate::commands::schema::service_contracts;

fn text(compiled: Compiled) -> CompiledText {
    let sources = compiled.sources.into_iter().map(|(path, text)| SourceFile { path, text }).collect();
    CompiledText { descriptor_set: compiled.descriptor_set, sources, messages: compiled.messages }
}

/// The built-in compiler.
#[derive(Debug, Clone, Copy)]
pub(super) struct ProtoCompiler;

impl ProtoText for ProtoCompiler {
    fn compile(&self, root: &str, files: &BTreeMap<String, String>) -> Result<CompiledText, String> {
        compile_texts(root, files).map(text).map_err(|error| error.to_string())
    }

    fn service(&self, definition: &Definition, service: &str, prefix: Option<&str>) -> Result<CompiledService, String> {
        let compiled = match definition {
            Definition::Text { root, files } => compile_texts(root, files),
            Definition::Descriptors(set) => read_descriptor_set(set, "the descriptor set"),
        };
        let compiled = compiled.map_err(|error| error.to_string())?;
        let (contracts, left_out) = service_contracts(&compiled, service, prefix).map_err(|failure| failure.sentence())?;
        Ok(CompiledService { text: text(compiled), contracts, warnings: left_out.iter().map(ToString::to_string).collect() })
    }
}
