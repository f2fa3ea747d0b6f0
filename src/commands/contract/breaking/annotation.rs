//! Findings as annotations that mark the lines of a pull request.

use std::path::Path;

use qwerq_codegen::diagnostic::Diagnostics;
use qwerq_contracts::compatibility::{describe, is_break};

use super::contracts::Snapshot;
use super::{Checked, Standing, by_finding};
use crate::commands::apply::annotation;
use crate::commands::r#gen::removed_rpcs;
use crate::failure::Failure;
use crate::output::Output;
use crate::output::annotation::{Annotator, Spot};

/// Marks the errors because of which the contracts in `folder` cannot be read.
pub(super) fn print_errors(folder: &Path, errors: &Diagnostics) -> Result<(), Failure> {
    let annotator = Annotator::new(folder);
    let mut output = Output::stdout();
    for error in &errors.0 {
        output.line(annotation(&annotator, error))?;
    }
    output.flush()
}

pub(super) fn print(
    contracts: &Snapshot,
    checked: &[Checked],
    mistakes: &Diagnostics,
    output: &mut Output,
) -> Result<(), Failure> {
    let annotator = Annotator::new(contracts.folder());
    for (finding, queues) in by_finding(checked) {
        let is_refused =
            |one: &Checked| one.standing == Standing::Breaking && queues.contains(&&*one.queue);
        let is_error = is_break(finding) && checked.iter().any(is_refused);
        let kind = if is_error { "error" } else { "warning" };
        // A contract that came from a broker has its line in the lock.
        let in_lock = || {
            contracts.line_in_lock(queues[0]).map(|(file, line)| Spot {
                file,
                line: Some(line),
                column: None,
            })
        };
        let spot =
            Spot::of_finding(&finding.new_place, |name| contracts.file(name)).or_else(in_lock);
        output.line(annotator.line(
            kind,
            spot,
            &format!("{} ({})", finding.rule, queues.join(", ")),
            &describe(finding),
        ))?;
    }
    for finding in checked.iter().filter_map(|one| one.removed_rpc.as_ref()) {
        let title = format!("{} ({})", finding.rule, finding.path);
        output.line(annotator.line("warning", None, &title, &removed_rpcs::describe(finding)))?;
    }
    for mistake in &mistakes.0 {
        output.line(annotation(&annotator, mistake))?;
    }
    Ok(())
}
