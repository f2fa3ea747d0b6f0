//! `contract infer --rust` and `--json-schema`: prints the contract of existing types, or updates
//! a .proto file and qwerq.toml with it.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use qwerq_codegen::config::CONFIG;
use qwerq_codegen::infer::models::{Destination, Plan, from_json_schema, from_rust};
use serde_json::{Value, json};

use super::{InferArgs, parse_message};
use crate::commands::r#gen::inference;
use crate::commands::project_file;
use crate::failure::Failure;
use crate::output::{self, Output};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("model").conflicts_with_all(["source", "file", "count", "skip_invalid"]))]
pub(super) struct ModelArgs {
    /// Read the Rust types with qwerq attributes in this file or directory; can be repeated
    #[arg(long, value_name = "PATH", group = "model", conflicts_with_all = ["queue", "message_type"])]
    rust: Vec<PathBuf>,
    /// Read a JSON Schema of up to 4 MiB, such as one from zod or pydantic; - is standard input
    #[arg(long, value_name = "FILE", group = "model")]
    json_schema: Option<PathBuf>,
    /// With --rust or --json-schema: create or update this .proto file, keeping its field numbers,
    /// and add the queues to qwerq.toml
    #[arg(long, value_name = "FILE", requires = "model", value_parser = parse_out)]
    out: Option<PathBuf>,
    /// Protobuf package of a new file [default: the name of the crate or project, with .v1]
    #[arg(long, value_name = "NAME", requires = "model", value_parser = parse_message)]
    package: Option<String>,
    /// Configuration file to add the queues to [default: the nearest qwerq.toml]
    #[arg(long, value_name = "FILE", requires = "out")]
    config: Option<PathBuf>,
}

impl ModelArgs {
    /// Whether a model replaces the samples as the input.
    pub(super) fn is_given(&self) -> bool {
        !self.rust.is_empty() || self.json_schema.is_some()
    }
}

fn parse_out(path: &str) -> Result<PathBuf, &'static str> {
    if path.ends_with(".proto") {
        Ok(path.into())
    } else {
        Err("name a .proto file, such as proto/jobs.proto")
    }
}

pub(super) fn run(args: &InferArgs) -> Result<(), Failure> {
    let mut plan = infer(args)?;
    inference::write(&plan)?;

    let mut output = Output::stdout();
    if args.json {
        output.json(&plan_json(&plan))?;
        return output.flush();
    }

    for (queue, reason) in &plan.skipped {
        output::note(format!("note: skipped the queue {queue}: {reason}"));
    }
    if !plan.skipped_types.is_empty() {
        output::note(format!(
            "note: skipped the types {}: they are in a macro, or may belong to another contract",
            plan.skipped_types.join(", ")
        ));
    }
    // Most schemas leave their objects open. That is listed with the changes, so that an ordinary
    // run writes nothing to stderr.
    let open_objects = plan.open_objects.take().filter(|_| args.model.out.is_some());
    plan.findings.0.retain(|finding| Some(finding) != open_objects.as_ref());
    if !plan.findings.0.is_empty() {
        output::note_lines(plan.findings.to_string());
    }

    if args.model.out.is_none() {
        output.bytes(plan.proto.as_bytes())?;
        return output.flush();
    }

    for change in &plan.changes {
        output.line(change)?;
    }
    if let Some(finding) = open_objects {
        output.lines(&finding.to_string())?;
    }
    if plan.updates.is_empty() {
        output.line("nothing to change")?;
    } else {
        output.line(format!("wrote {}; next, run `qwer-q gen`", written(&plan).join(" and ")))?;
        if args.model.json_schema.is_some() && args.queue.is_none() {
            output.line("to declare a queue for the message, add -q QUEUE")?;
        }
    }
    output.flush()
}

fn infer(args: &InferArgs) -> Result<Plan, Failure> {
    let model = &args.model;
    let config = model.config.clone().or_else(project_file::above);
    let destination = Destination {
        out: model.out.as_deref(),
        config: config.as_deref().unwrap_or(Path::new(CONFIG)),
        package: model.package.as_deref(),
    };

    let plan = match model.json_schema.as_deref() {
        Some(path) => {
            let path = if path == Path::new("-") { Path::new("/dev/stdin") } else { path };
            from_json_schema(path, args.message_type.as_deref(), args.queue.as_deref(), destination)
        }
        None => from_rust(&model.rust, destination),
    };
    plan.map_err(|found| {
        Failure::failed("cannot infer the contract; no file was changed").excerpt(found.to_string())
    })
}

fn written(plan: &Plan) -> Vec<String> {
    plan.updates.iter().map(|update| update.path.display().to_string()).collect()
}

fn plan_json(plan: &Plan) -> Value {
    let findings: Vec<String> = plan.findings.0.iter().map(ToString::to_string).collect();
    let skipped: Vec<String> = plan.skipped.iter().map(|(queue, _)| queue.clone()).collect();
    json!({
        "proto": plan.proto,
        "written": written(plan),
        "changes": plan.changes,
        "skipped_queues": skipped,
        "skipped_types": plan.skipped_types,
        "findings": findings,
    })
}
