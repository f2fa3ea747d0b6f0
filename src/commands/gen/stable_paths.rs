//! Carries the output paths of files that share a name from one run to the next. They are recorded
//! in the lock or, for a run without one, in a file of the output.

use qwerq_codegen::contract::{Language, Request};
use qwerq_codegen::file_paths::FilePaths;
use qwerq_codegen::lock::Lock;
use qwerq_codegen::members::KnownMembers;
use qwerq_codegen::output::{MARK, Output, OutputFile};

use super::plan::Plan;
use super::target::Target;
use crate::input::text;

const RECORD: &str = ".qwerq-paths";

/// The file paths of one output.
pub(super) struct StablePaths {
    pub(super) paths: FilePaths,
    /// Whether a run without any history would assign other paths.
    needs_history: bool,
    /// The output's name in the lock, or `None` if the run writes no lock.
    name_in_lock: Option<String>,
}

impl StablePaths {
    /// Assigns the paths. The files of the previous run keep theirs.
    pub(super) fn assign(
        plan: &Plan,
        target: &Target,
        request: &Request,
        before: &Lock,
        known: &KnownMembers,
    ) -> StablePaths {
        let name = plan.name_of(target);
        let name_in_lock = plan.keeps_lock.then(|| name.clone());
        // Rust modules are named after packages, not files.
        if request.language == Language::Rust {
            return StablePaths { paths: FilePaths::default(), needs_history: false, name_in_lock };
        }

        let recorded = match text::file(&target.out.join(RECORD)) {
            Ok(text) => FilePaths::parse(text.lines()),
            Err(_) => before.paths(&name),
        };
        let mut previous = request.clone();
        if !before.contracts().is_empty() {
            previous.contracts = before.contracts().to_vec();
        }

        previous.contracts.retain(|contract| {
            known.queues.contains(&contract.queue) || known.names.contains_key(&contract.queue)
        });
        let paths = recorded.clone().or(recorded.for_request(&previous)).for_request(request);
        let needs_history = paths != FilePaths::default().for_request(request);
        StablePaths { paths, needs_history, name_in_lock }
    }

    /// Records the paths for the next run.
    pub(super) fn record(&self, lock: &mut Lock, output: &mut Output) {
        let lines = self.paths.lines();
        match &self.name_in_lock {
            Some(name) if self.needs_history => lock.remember_paths(name, &self.paths),
            None if !lines.is_empty() => {
                let text = format!("# {MARK}\n{}\n", lines.join("\n"));
                output.files.insert(0, OutputFile { path: RECORD.into(), text });
            }
            _ => {}
        }
    }
}
