//! Arguments that identify a candidate contract: its file, message or service, and import paths.

use std::path::PathBuf;
use std::sync::OnceLock;

use clap::Args;
use qwerq::SourceFile;
use qwerq_codegen::compile::{Breach, Compiled, compile};
use qwerq_http::proto_text::RpcContract;
use qwerq_proto::wire::SchemaRegister;

use super::service;
use crate::failure::Failure;
use crate::output;

/// The source file of a contract and its import paths.
#[derive(Debug, Args)]
pub(super) struct FileArgs {
    /// The .proto file, or a descriptor set made by protoc or buf
    #[arg(short, long, value_name = "FILE")]
    proto: PathBuf,
    /// Directory to search for imports; can be repeated
    #[arg(short = 'I', long = "include", value_name = "DIR")]
    includes: Vec<PathBuf>,
    /// Violations found while compiling the file.
    #[arg(skip)]
    breaches: OnceLock<Vec<Breach>>,
}

impl FileArgs {
    fn compile(&self) -> Result<Compiled, Failure> {
        let compiled = compile(&self.proto, &self.includes)
            .map_err(|error| self.failure(error.to_string()))?;
        let is_first = self.breaches.set(compiled.breaches.clone()).is_ok();
        if is_first {
            for warning in compiled.warnings() {
                output::note_lines(warning.to_string());
            }
        }
        Ok(compiled)
    }

    fn failure(&self, why: String) -> Failure {
        Failure::failed(format!("{} does not compile", self.proto.display())).excerpt(why)
    }

    /// Returns the reason why the file cannot be a new contract, if any. The broker detects most of
    /// these too, but does not see the source.
    pub(super) fn refusal(&self) -> Option<Failure> {
        let breaches: Vec<String> =
            self.breaches.get()?.iter().map(|breach| breach.diagnostic.to_string()).collect();
        (!breaches.is_empty()).then(|| self.failure(breaches.join("\n")))
    }

    /// The file's message as the contract of a queue.
    pub(super) fn message(
        &self,
        queue: &str,
        message_type: &str,
        reply: Option<&str>,
        result: Option<&str>,
    ) -> Result<SchemaRegister, Failure> {
        let compiled = self.compile()?;
        let resolve = |name| self.full_name(&compiled, name);
        Ok(SchemaRegister {
            queue: queue.to_owned(),
            message_type: resolve(message_type)?,
            reply_type: reply.map(resolve).transpose()?.unwrap_or_default(),
            result_type: result.map(resolve).transpose()?.unwrap_or_default(),
            ..schema(&compiled)
        })
    }

    /// Resolves a message's full name, or the end of one, such as `Order`. The file's own messages
    /// take precedence over imported ones.
    fn full_name(&self, compiled: &Compiled, name: &str) -> Result<String, Failure> {
        if compiled.has_message(name) {
            return Ok(name.to_owned());
        }

        let file = self.proto.display();
        let suffix = format!(".{name}");
        for messages in [&compiled.messages, &compiled.imported_messages] {
            let matching: Vec<&str> =
                messages.iter().map(String::as_str).filter(|it| it.ends_with(&suffix)).collect();
            match matching[..] {
                [] => {}
                [only] => return Ok(only.to_owned()),
                _ => {
                    return Err(Failure::failed(format!("`{name}` is ambiguous in {file}"))
                        .next_step(format!("write one of {}", matching.join(", "))));
                }
            }
        }

        let failure = Failure::failed(format!("{file} has no message `{name}`"));
        Err(failure.next_step(match compiled.messages.join(", ") {
            none if none.is_empty() => {
                "it defines no message at all; is it the right file?".to_owned()
            }
            messages => format!("it has {messages}"),
        }))
    }

    /// The rpcs of the file's service as the contracts of queues of their own.
    pub(super) fn service(
        &self,
        name: &str,
        prefix: Option<&str>,
    ) -> Result<Vec<SchemaRegister>, Failure> {
        let compiled = self.compile()?;
        let of = |contract: RpcContract| SchemaRegister {
            queue: contract.queue,
            message_type: contract.message_type,
            reply_type: contract.reply_type,
            ..schema(&compiled)
        };
        let (contracts, warning) = service::contracts(&compiled, name, prefix)?;
        if let Some(warning) = warning {
            output::note(format!("warning: {warning}"));
        }
        Ok(contracts.into_iter().map(of).collect())
    }
}

/// Builds the registration fields shared by all contracts of a file.
fn schema(compiled: &Compiled) -> SchemaRegister {
    let sources = compiled
        .sources
        .iter()
        .map(|(path, text)| SourceFile { path: path.clone(), text: text.clone() });
    SchemaRegister {
        descriptor_set: compiled.descriptor_set.clone().into(),
        sources: sources.collect(),
        ..SchemaRegister::default()
    }
}
