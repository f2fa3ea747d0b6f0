//! Generates all files in memory, then writes, compares or previews them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use qwerq_codegen::contract::{ContractSource, Request};
use qwerq_codegen::diagnostic::Diagnostics;
use qwerq_codegen::groups::Groups;
use qwerq_codegen::lock::Lock;
use qwerq_codegen::members::KnownMembers;
use qwerq_codegen::output::{Output as Generated, Stale, generator_version};
use qwerq_codegen::settings::Settings;
use qwerq_contracts::compatibility::Version;
use qwerq_proto::router;
use qwerq_text::quantity::counted;

use super::compiled::Compiled;
use super::conflicts;
use super::contracts::Input;
use super::folder_locks::FolderLocks;
use super::go_aliases::Aliases;
use super::go_imports::GoImports;
use super::one_program;
use super::plan::{Plan, lock_failure};
use super::stable_paths::StablePaths;
use super::target::Target;
use super::{failure, go_managed, invalid_rules, lock_copies, null_checks, shared_types, warn};
use crate::failure::Failure;
use crate::output::{self, Output};

/// Everything that a run would write.
pub(super) struct Emission {
    outputs: Vec<(PathBuf, Generated)>,
    /// The lock and its folder, if the run maintains one.
    lock: Option<(PathBuf, Lock)>,
    schema_first: bool,
}

/// The choices for one output that depend on its contracts and on earlier runs.
struct Choices {
    imports: GoImports,
    stable: StablePaths,
    settings: Settings,
}

impl Choices {
    fn new(
        plan: &Plan,
        target: &Target,
        contracts: &Input,
        request: &Request,
        groups: &Groups,
        is_locked: bool,
    ) -> Result<Choices, Failure> {
        let before = &contracts.before;
        let imports = GoImports::decide(target, request, &plan.name_of(target), before, is_locked);

        let mut settings = target.settings.clone();
        settings.known = known_members(plan, target, before)?;
        let stable = StablePaths::assign(plan, target, request, before, &settings.known);
        settings.file_paths = stable.paths.clone();
        settings.go_imports.clone_from(&imports.packages);
        settings.go_aliases = imports.aliases != Aliases::Omit;
        settings.groups.clone_from(groups);
        settings.without_records = plan.without_records(&contracts.routers);
        settings.routers.clone_from(&contracts.routers);
        Ok(Choices { imports, stable, settings })
    }
}

impl Emission {
    /// With `is_locked`, the choices that the lock records are not revisited.
    pub(super) fn compile(
        plan: &Plan,
        contracts: &Input,
        is_locked: bool,
    ) -> Result<Emission, Failure> {
        if !contracts.lost.is_empty() && !is_locked {
            return Err(clients_would_be_lost(plan, &contracts.lost));
        }
        let is_locked = is_locked && plan.keeps_lock;
        warn(&invalid_rules::warnings(&contracts.contracts));
        let mut outputs = Vec::with_capacity(plan.targets.len());
        let mut reported = BTreeSet::new();
        let mut lock = Lock::new(contracts.contracts.clone());
        lock.groups = contracts.groups.clone();
        lock.routers.clone_from(&contracts.routers);
        for target in &plan.targets {
            let groups: Groups = contracts
                .groups
                .all()
                .into_iter()
                .filter(|(queue, _)| target.wants(queue))
                .collect();
            let mut request = request(target, contracts, &groups)?;
            let name = plan.name_of(target);
            let choose = |request: &Request| {
                Choices::new(plan, target, contracts, request, &groups, is_locked)
            };

            let mut choices = choose(&request)?;
            let mut generated = qwerq_codegen::generate_with(&request, &choices.settings);
            if generated.is_err()
                && let Some(skipped) =
                    conflicts::to_skip(plan, target, contracts, &request, &choices.settings)
            {
                warn(&Diagnostics(skipped.iter().map(|it| it.warning(target)).collect()));
                request.contracts.retain(|kept| skipped.iter().all(|it| it.queue != kept.queue));
                lock.skipped.extend(skipped.into_iter().map(|it| (name.clone(), it.queue)));
                choices = choose(&request)?;
                generated = qwerq_codegen::generate_with(&request, &choices.settings);
            }
            let mut generated = generated.map_err(|found| failure(&found))?;

            let Choices { imports, stable, settings } = choices;
            lock.go_imports
                .extend(imports.packages.iter().map(|path| (name.clone(), path.clone())));
            if imports.aliases.apply(target, &mut generated) {
                lock.go_aliases.insert(name.clone());
            }
            lock.remember(&name, &generated.members);
            stable.record(&mut lock, &mut generated);
            if request.contracts.is_empty() && request.types.is_none() {
                // A folder may be empty because its contracts were removed, but a pattern that
                // matches nothing is probably mistyped.
                let is_mistake = plan.asks_broker() || !target.queues.is_empty();
                if is_mistake && has_types(&contracts.before, target, &generated)? {
                    return Err(types_would_be_lost(plan, target));
                }
                output::note(untyped(target));
            }

            warn_of_removed(plan, target, contracts, &settings.known);
            // Several outputs can produce the same warning for one schema.
            generated.warnings.0.retain(|warning| reported.insert(warning.to_string()));
            warn(&generated.warnings);
            warn(&imports.warnings(&target.out, &generated));
            warn(&go_managed::warnings(plan, target, &generated));
            warn(&null_checks::warnings(target));
            outputs.push(Compiled::new(target, request, settings, generated));
        }

        let imported = shared_types::check(&outputs);
        if imported.has_errors() {
            return Err(failure(&imported));
        }
        warn(&imported);
        warn(&one_program::clashes(&outputs));

        let outputs = outputs.into_iter().map(|it| (it.target.out.clone(), it.generated)).collect();
        let lock = plan.keeps_lock.then(|| (plan.folder.clone(), lock));
        Ok(Emission { outputs, lock, schema_first: plan.is_schema_first() })
    }

    /// Writes the files that differ. The lock comes last, because it must describe code that
    /// exists.
    pub(super) fn write(&self, locks: &mut FolderLocks, mut output: Output) -> Result<(), Failure> {
        let mut written = 0;
        let mut removed = 0;
        let mut unchanged = 0;
        for (out, generated) in &self.outputs {
            locks.add_output(out);
            let done = generated.write(out).map_err(|error| Failure::failed(error.to_string()))?;
            for (verb, files) in [("wrote", &done.written), ("removed", &done.removed)]
                .into_iter()
                .filter(|(_, files)| !files.is_empty())
            {
                output.line(format!(
                    "{verb} {} in {}",
                    counted(files.len() as u64, "file", "files"),
                    out.display()
                ))?;
            }
            written += done.written.len();
            removed += done.removed.len();
            unchanged += done.unchanged;
        }

        if let Some((folder, lock)) = &self.lock {
            let names = lock.write(folder).map_err(|error| lock_failure(&error))?;
            for name in &names {
                output.line(format!("wrote {}", shown(folder, name)))?;
            }
            written += names.len();
            unchanged += 2 - names.len();
        }
        output.line(format!("{written} written, {removed} removed, {unchanged} unchanged"))?;
        output.flush()
    }

    /// Writes the files that differ, but fails if the lock would change.
    pub(super) fn write_locked(&self, locks: &mut FolderLocks) -> Result<(), Failure> {
        let stale = self.stale_lock()?;
        if stale.is_empty() {
            return self.write(locks, Output::stdout());
        }
        let failure = Failure::failed("qwerq.lock would change, which --locked forbids");
        let failure = stale.iter().map(Stale::to_string).fold(failure, Failure::excerpt);
        Err(failure.next_step("run `qwer-q gen` without --locked, and commit the result"))
    }

    /// Fails with the differences between the existing files and the generated ones.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let mut stale = Vec::new();
        let mut output = Output::stdout();
        let found = self.stale_lock()?;
        match (&self.lock, found.is_empty()) {
            (Some((folder, _)), true) => output
                .line(format!("{} is up to date", shown(folder, qwerq_codegen::lock::LOCK)))?,
            (Some(_), false) => stale.push(("qwerq.lock".to_owned(), found)),
            (None, _) => {}
        }

        for (out, generated) in &self.outputs {
            let found = generated.check(out).map_err(|error| Failure::failed(error.to_string()))?;
            match found.is_empty() {
                true => output.line(format!("{} is up to date", out.display()))?,
                false => {
                    check_version(out)?;
                    stale.push((out.display().to_string(), found));
                }
            }
        }

        output.flush()?;
        let names: Vec<&str> = stale.iter().map(|(name, _)| name.as_str()).collect();
        let failure = match names.as_slice() {
            [] => return Ok(()),
            [one] => Failure::failed(format!("{one} is stale")),
            several => Failure::failed(format!("{} are stale", several.join(" and "))),
        };
        let failure = stale
            .iter()
            .flat_map(|(_, found)| found)
            .map(Stale::to_string)
            .fold(failure, Failure::excerpt);
        Err(failure.next_step(match (&self.lock, self.schema_first) {
            (Some(_), false) => {
                "run `qwer-q gen --locked` (or `qwer-q gen`, if the contracts are newer), and \
                 commit the result"
            }
            _ => "run the same command without --check, and commit the result",
        }))
    }

    /// Fails if a Rust crate has a stale copy of the lock.
    pub(super) fn check_lock_copies(&self) -> Result<(), Failure> {
        self.lock.as_ref().map_or(Ok(()), |(folder, lock)| lock_copies::check(folder, lock))
    }

    /// Prints which files would be written and removed, with a diff for each existing file.
    pub(super) fn preview(&self) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let mut stale = Vec::new();
        for (out, generated) in &self.outputs {
            let found = generated.check(out).map_err(|error| Failure::failed(error.to_string()))?;
            stale.extend(found.into_iter().map(|one| (out.as_path(), one)));
        }

        if let Some((folder, _)) = &self.lock {
            stale.extend(self.stale_lock()?.into_iter().map(|one| (folder.as_path(), one)));
        }
        for (folder, one) in &stale {
            match one {
                Stale::Missing(path) => {
                    output.line(format!("would write {}", shown(folder, path)))?
                }
                Stale::Leftover(path) => {
                    output.line(format!("would remove {}", shown(folder, path)))?
                }
                Stale::Changed(path, diff) if diff.is_empty() => {
                    output.line(format!("would change {}", shown(folder, path)))?
                }
                Stale::Changed(path, diff) => output.lines(&format!(
                    "would change {}\n{}",
                    shown(folder, path),
                    diff.trim_end()
                ))?,
            }
        }

        if stale.is_empty() {
            output.line("nothing would change")?;
        }
        output.flush()
    }

    fn stale_lock(&self) -> Result<Vec<Stale>, Failure> {
        match &self.lock {
            Some((folder, lock)) => lock.check(folder).map_err(|error| lock_failure(&error)),
            None => Ok(Vec::new()),
        }
    }
}

/// Fails if another version generated the stale output `out`. Its diff would be long, and would
/// hide the cause.
fn check_version(out: &Path) -> Result<(), Failure> {
    let current = env!("CARGO_PKG_VERSION");
    match generator_version(out).filter(|version| version != current) {
        None => Ok(()),
        Some(version) => Err(Failure::failed(format!(
            "{} is stale: it was generated by qwer-q {version}, and this is {current}; use \
             {version}, or run `qwer-q gen` and commit the result",
            out.display()
        ))),
    }
}

/// Returns the output's existing member names: from the lock, or else the output's manifest, or
/// else the lock's previous contracts.
fn known_members(plan: &Plan, target: &Target, before: &Lock) -> Result<KnownMembers, Failure> {
    let mut known =
        KnownMembers::read(&target.out).map_err(|error| Failure::failed(error.to_string()))?;
    let name = plan.name_of(target);
    let remembered: Vec<_> = before.members(|out| out == name).collect();
    if known.names.is_empty() {
        known.queues = before
            .contracts()
            .iter()
            .map(|contract| contract.queue.clone())
            .filter(|queue| target.wants(queue))
            .collect();
        if remembered.is_empty() {
            // The output may have been in another folder.
            let outputs: BTreeSet<String> =
                plan.targets.iter().map(|target| plan.name_of(target)).collect();
            known.names.extend(before.members(|out| !outputs.contains(out)));
        }
    }
    known.names.extend(remembered);
    Ok(known)
}

/// Builds the compiler request. An output for selected queues includes only the types they
/// reference; one for all queues includes every type in the directory.
fn request(target: &Target, contracts: &Input, groups: &Groups) -> Result<Request, Failure> {
    let queues: Vec<&str> =
        contracts.contracts.iter().map(|contract| contract.queue.as_str()).collect();
    let known: Vec<&str> =
        queues.iter().copied().chain(groups.keys().map(String::as_str)).collect();
    if let Some(missing) = target.missing(&known) {
        let failure = Failure::failed(format!(
            "{}: there is no contract for the queue {missing}",
            target.out.display()
        ));
        let is_its_job = |queue: &String| router::split(queue).is_some_and(|it| it.0 == missing);
        return Err(if contracts.routers.keys().any(is_its_job) {
            failure.next_step(format!("to select the router, write `{missing}.*`"))
        } else {
            failure.next_step("register one, or remove the queue from `queues` in qwerq.toml")
        });
    }

    if let Some(unknown) =
        target.subset.keys().find(|queue| !queues.contains(&queue.as_str()) || !target.wants(queue))
    {
        let failure = Failure::failed(format!(
            "{}: `subset` names the queue {unknown}, which has no client here",
            target.out.display()
        ));
        return Err(failure.next_step("correct its name in qwerq.toml"));
    }

    for contract in &contracts.contracts {
        if let Some(fields) = target.subset.get(&contract.queue) {
            check_subset(contract, fields)?;
        }
    }

    let wanted: Vec<_> = contracts
        .contracts
        .iter()
        .filter(|contract| target.wants(&contract.queue))
        .cloned()
        .collect();
    let types = contracts.types.clone().filter(|_| target.queues.is_empty());
    Ok(Request { language: target.language.clone(), contracts: wanted, types })
}

/// Describes why the target gets no types.
fn no_contract(target: &Target) -> String {
    match target.queues.join(", ") {
        all if all.is_empty() => "there is no contract".to_owned(),
        patterns => format!("no queue with a contract matches {patterns}"),
    }
}

fn untyped(target: &Target) -> String {
    let why = no_contract(target);
    let out = target.out.display();
    format!(
        "note: {why}, so the client in {out} is untyped; register a contract with `qwer-q \
         contract register`, and run this again"
    )
}

/// Returns whether the target was generated from contracts before: the lock has one for it, or its
/// folder has files that an untyped client lacks.
fn has_types(before: &Lock, target: &Target, untyped: &Generated) -> Result<bool, Failure> {
    if before.contracts().iter().any(|contract| target.wants(&contract.queue)) {
        return Ok(true);
    }
    let found = untyped.check(&target.out).map_err(|error| Failure::failed(error.to_string()))?;
    // Ignore runtime files, which vary between versions of qwer-q.
    Ok(found
        .iter()
        .any(|stale| matches!(stale, Stale::Leftover(path) if !path.starts_with("qwerq"))))
}

/// Returns the error for a run that would remove all of a client's types. That is rarely intended:
/// either a pattern is mistyped, or the broker is the wrong one or has lost its data.
fn types_would_be_lost(plan: &Plan, target: &Target) -> Failure {
    let out = target.out.display();
    let failure = Failure::failed(format!(
        "{}, and the client in {out} has types, so nothing was changed",
        no_contract(target)
    ));
    let lock = if plan.keeps_lock {
        format!(" and {}", shown(&plan.folder, qwerq_codegen::lock::LOCK))
    } else {
        String::new()
    };
    let mistake = match plan.asks_broker() {
        true => "check that --broker is the right one, or register the contracts there again",
        false => "correct `queues` of this [[output]]",
    };
    failure.next_step(format!("{mistake}; for an untyped client remove {out}{lock} first"))
}

/// The error for queues whose contract is neither in the lock nor available from a broker.
fn clients_would_be_lost(plan: &Plan, lost: &[String]) -> Failure {
    let lock = shown(&plan.folder, qwerq_codegen::lock::LOCK);
    Failure::failed(format!(
        "the client of {} would be removed, because {lock} has no usable contract for it; nothing \
         was changed",
        lost.join(", ")
    ))
    .next_step(format!(
        "run `qwer-q gen` with a broker that has the contract, or restore {lock} and its \
         descriptor file; to drop the client, delete both and the generated files first"
    ))
}

/// Warns about the clients that an output loses because a downloaded contract is gone.
fn warn_of_removed(plan: &Plan, target: &Target, contracts: &Input, known: &KnownMembers) {
    let is_removed = |queue: &&str| {
        target.wants(queue)
            && !contracts.has_contract(queue)
            && plan.fetches(queue, &contracts.before)
    };
    let removed: Vec<&str> = known.names.keys().map(String::as_str).filter(is_removed).collect();
    if removed.is_empty() {
        return;
    }

    let why = match plan.is_offline {
        true => "qwerq.lock has no contract",
        false => "no contract could be downloaded from the broker with this token",
    };
    let out = target.out.display();
    output::note(format!("warning: {out} loses the client of {}: {why}", removed.join(", ")));
}

fn shown(folder: &Path, name: impl AsRef<Path>) -> String {
    if folder == Path::new(".") {
        name.as_ref().display().to_string()
    } else {
        folder.join(name).display().to_string()
    }
}

/// Rejects unknown subset fields, which would make the broker treat the client as reading every
/// field.
fn check_subset(contract: &ContractSource, fields: &[String]) -> Result<(), Failure> {
    let ContractSource { queue, message_type, .. } = contract;
    let version = Version::compile(&contract.descriptor_set, message_type, None);
    let version = version.map_err(|error| {
        Failure::failed(format!("the contract of {queue} cannot be read: {error}"))
    })?;
    let Some(unknown) = version.unknown_field(fields) else { return Ok(()) };
    let failure = Failure::failed(format!(
        "`subset` of {queue} names `{unknown}`, which is not a field of {message_type}"
    ));
    Err(failure.next_step(
        "use the field name from the .proto file, with dots for nested fields, such as \
         `lines.article`",
    ))
}
