//! Formats compatibility findings as text and JSON.

use qwerq::{Schema, SchemaFinding};
use qwerq_contracts::compatibility::{describe, is_break};
use qwerq_json::{Verdict, non_empty};
use qwerq_proto::wire;

use crate::commands::harm;
use crate::failure::Failure;
use crate::output::Output;

/// Prints breaks and warnings, each under its heading.
pub(crate) fn print(findings: &[SchemaFinding], output: &mut Output) -> Result<(), Failure> {
    for finding in findings {
        let heading = if is_break(finding) { "break" } else { "warning" };
        output.lines(&format!("{heading}: {}", describe(finding)))?;
    }
    Ok(())
}

/// Prints the findings and the harms of a version.
pub(super) fn print_verdict(schema: &Schema, output: &mut Output) -> Result<(), Failure> {
    print(&schema.findings, output)?;
    harm::print(&schema.harms, &schema.version.queue, output)
}

/// Returns the JSON verdict on a candidate.
pub(super) fn verdict(schema: &Schema) -> Verdict {
    let Schema {
        version,
        existed,
        findings,
        harms,
        compatibility,
        refused,
        trusted,
        untrusted_because,
        value_rules,
        rules,
        rule_warnings,
        notes,
        ..
    } = schema.clone();
    let response = wire::SchemaResponse {
        version: Some(version),
        existed,
        findings,
        harms,
        compatibility,
        refused,
        trusted,
        untrusted_because,
        value_rules,
        rule_warnings,
        notes,
        ..wire::SchemaResponse::default()
    };
    Verdict { rules: non_empty(rules), ..response.into() }
}

/// Describes briefly what a refused candidate breaks.
pub(super) fn broken(checked: &Schema) -> String {
    Verdict::broken(&checked.findings, &checked.harms, &checked.compatibility)
}
