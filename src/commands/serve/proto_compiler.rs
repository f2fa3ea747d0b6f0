//! The .proto compiler that the broker uses for contracts submitted over HTTP. `contract register`
//! uses the same one.

use std::collections::BTreeMap;

use qwerq_codegen::compile::{
    Compiled, compile_texts, read_descriptor_set, split_tokens, with_hidden_lines,
};
use qwerq_http::proto_text::{CompiledService, CompiledText, Definition, ProtoText};
use qwerq_proto::wire::SourceFile;

use super::proto_size::compile_memory;
use crate::commands::contract::service_contracts;

/// Maximum number of lexical tokens in all files. The compiler needs a few hundred bytes for each,
/// and the descriptors of more would hardly fit in a frame.
const TOKENS_MAX: usize = 1_000_000;

/// Compiles .proto text, unless it exceeds the token limit.
fn compile(root: &str, files: &BTreeMap<String, String>) -> Result<Compiled, String> {
    let tokens: usize = files.values().map(|text| count_tokens(text)).sum();
    if tokens > TOKENS_MAX {
        return Err(format!(
            "the files have {tokens} lexical tokens, and the limit is {TOKENS_MAX}; send fewer \
             files, or a descriptor set"
        ));
    }
    compile_texts(root, files).map_err(|error| error.to_string())
}

/// Includes the tokens after a comment that ends with a bare CR, which the compiler parses too.
fn count_tokens(text: &str) -> usize {
    let revealed = with_hidden_lines(text).unwrap_or_default();
    split_tokens(text).count().max(split_tokens(&revealed).count())
}

fn text(compiled: Compiled) -> CompiledText {
    let sources =
        compiled.sources.into_iter().map(|(path, text)| SourceFile { path, text }).collect();
    CompiledText { descriptor_set: compiled.descriptor_set, sources, messages: compiled.messages }
}

/// The built-in compiler.
#[derive(Debug, Clone, Copy)]
pub(super) struct ProtoCompiler;

impl ProtoText for ProtoCompiler {
    fn memory(&self, root: &str, files: &BTreeMap<String, String>) -> u64 {
        compile_memory(root, files)
    }

    fn compile(
        &self,
        root: &str,
        files: &BTreeMap<String, String>,
    ) -> Result<CompiledText, String> {
        compile(root, files).map(text)
    }

    fn service(
        &self,
        definition: &Definition,
        service: &str,
        prefix: Option<&str>,
    ) -> Result<CompiledService, String> {
        let compiled = match definition {
            Definition::Text { root, files } => compile(root, files)?,
            Definition::Descriptors(set) => {
                read_descriptor_set(set, "the descriptor set").map_err(|error| error.to_string())?
            }
        };
        let (contracts, left_out) =
            service_contracts(&compiled, service, prefix).map_err(|failure| failure.sentence())?;
        Ok(CompiledService {
            text: text(compiled),
            contracts,
            warnings: left_out.iter().map(ToString::to_string).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::count_tokens;

    #[test]
    fn tokens_count_with_every_kind_of_line_end() {
        for ending in ["\n", "\r\n", "\r"] {
            assert_eq!(count_tokens(&"// Ours.\nmessage A {}\n".replace('\n', ending)), 4);
        }
    }
}
