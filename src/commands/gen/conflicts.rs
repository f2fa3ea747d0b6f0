//! Chooses the downloaded contracts to leave out of an output because they contradict others.
//!
//! A shared broker keeps the contracts of abandoned queues, whose old copy of a type may conflict
//! with the current one. That must not stop a project that never asked for them.

use std::cmp::Reverse;

use qwerq_codegen::contract::{ContractSource, Request};
use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics, Severity};
use qwerq_codegen::settings::Settings;

use super::contracts::Input;
use super::plan::Plan;
use super::target::Target;

/// A contract that gets no client.
pub(super) struct Skipped {
    pub(super) queue: String,
    /// The compiler's description of the conflict.
    conflict: String,
}

impl Skipped {
    pub(super) fn warning(&self, target: &Target) -> Diagnostic {
        let Skipped { queue, conflict } = self;
        let what = format!("{} has no client for {queue}: {conflict}", target.out.display());
        Diagnostic::warning(what).help(
            "to prefer a queue, name it in a [[queue]] of qwerq.toml; to select only the queues \
             that you use, list them in `queues` of the [[output]]",
        )
    }
}

/// Returns the contracts without which `request` compiles, or `None` if skipping does not help.
///
/// Queues that the project names are never skipped. The others are tried in order of preference.
pub(super) fn to_skip(
    plan: &Plan,
    target: &Target,
    input: &Input,
    request: &Request,
    settings: &Settings,
) -> Option<Vec<Skipped>> {
    let (required, mut optional): (Vec<_>, Vec<_>) =
        request.contracts.iter().cloned().partition(|contract| {
            input.sources.contains_key(&contract.queue) || plan.names(target, &contract.queue)
        });
    if optional.is_empty() {
        return None;
    }

    // The lock's choice comes first, so that a run without a broker repeats it.
    let output = plan.name_of(target);
    optional.sort_by_cached_key(|ContractSource { queue, .. }| {
        let was_skipped = input.before.skipped.contains(&(output.clone(), queue.clone()));
        let has_client =
            settings.known.names.contains_key(queue) || input.before.contract(queue).is_some();
        (was_skipped, !has_client, Reverse(input.registered_at_ms.get(queue)), queue.clone())
    });

    let mut selection = Selection { request, settings, accepted: required, skipped: Vec::new() };
    selection.compile(selection.accepted.clone()).ok()?;
    selection.add(&optional)?;
    Some(selection.skipped)
}

struct Selection<'a> {
    request: &'a Request,
    settings: &'a Settings,
    accepted: Vec<ContractSource>,
    skipped: Vec<Skipped>,
}

impl Selection<'_> {
    /// Accepts the candidates that fit, and bisects to find the others. Returns `None` if one of
    /// them has an error of its own.
    fn add(&mut self, candidates: &[ContractSource]) -> Option<()> {
        let Err(found) = self.compile([&self.accepted, candidates].concat()) else {
            self.accepted.extend_from_slice(candidates);
            return Some(());
        };

        if let [contract] = candidates {
            self.compile(candidates.to_vec()).ok()?;
            let error = found.0.into_iter().find(|it| it.severity == Severity::Error)?;
            self.skipped.push(Skipped { queue: contract.queue.clone(), conflict: error.message });
            return Some(());
        }

        let (preferred, rest) = candidates.split_at(candidates.len() / 2);
        self.add(preferred)?;
        self.add(rest)
    }

    fn compile(&self, contracts: Vec<ContractSource>) -> Result<(), Diagnostics> {
        let Request { language, types, .. } = self.request;
        let request = Request { language: language.clone(), contracts, types: types.clone() };
        qwerq_codegen::generate_with(&request, self.settings).map(drop)
    }
}
