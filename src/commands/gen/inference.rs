//! Keeps the .proto files of the `[[infer]]` tables in step with their models.
//!
//! Only `gen` and `dev` write these files. Other commands read them as they are, and use [`Drift`]
//! to notice that a model has changed since.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use qwerq_codegen::config::{CONFIG, Config, InferTable};
use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics};
use qwerq_codegen::folder::real_path;
use qwerq_codegen::infer::models::{FileUpdate, Plan, from_table};

use super::unfinished::is_being_written;
use super::warn;
use crate::failure::Failure;
use crate::input::text;
use crate::output::{self, Output};

/// The outcome of updating the files.
#[derive(Debug, Default)]
pub(crate) struct Inferred {
    lines: Vec<String>,
    warnings: Vec<Diagnostic>,
    /// The warnings that every run repeats until they are resolved.
    mismatches: Vec<Diagnostic>,
    /// Why a table could not be inferred. The tables before it have been written.
    pub(crate) failure: Option<Failure>,
    /// The JSON Schema at which inference has stopped because it is still being written.
    unfinished: Option<PathBuf>,
}

/// What has caused an [`Inferred::update`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// The user has run a command, so the models are final.
    Command,
    /// A file was saved, so a model may be unfinished. Nothing is removed, because a field that is
    /// commented out for a moment would lose its number for good.
    Save,
}

impl Inferred {
    /// Updates the .proto files, and declares their new queues in the configuration at `path`.
    pub(crate) fn update(path: &Path, trigger: Trigger) -> Inferred {
        let mut inferred = Inferred::default();
        let config = read(path);
        let mut models = Models::new(&config);
        for table in config.infer_tables() {
            let schema = table.json_schema.as_ref().map(|schema| config.relative(schema));
            let is_unfinished =
                || trigger == Trigger::Save && schema.as_deref().is_some_and(is_being_written);
            // An export may begin or end while the table is read.
            let was_unfinished = is_unfinished();
            match models.update(table, trigger) {
                Ok(plan) => inferred.record(plan, &config.relative(table.out.get_ref())),
                Err(_) if was_unfinished || is_unfinished() => {
                    inferred.unfinished = schema;
                    break;
                }
                Err(failure) => {
                    inferred.failure = Some(failure);
                    break;
                }
            }
        }
        inferred
    }

    fn record(&mut self, plan: Plan, out: &Path) {
        self.lines.extend(plan.changes);
        let unresolved = [plan.mismatches.0, plan.omissions.0].concat();
        self.mismatches.extend_from_slice(&unresolved);
        if plan.updates.is_empty() {
            // The other findings were printed when the file was written, and need no action.
            self.warnings.extend(unresolved);
            return;
        }

        for (queue, reason) in &plan.skipped {
            self.lines.push(format!("skipped the queue {queue}: {reason}"));
        }
        if !plan.skipped_types.is_empty() {
            self.lines.push(format!("skipped the types {}", plan.skipped_types.join(", ")));
        }
        for update in &plan.updates {
            self.lines.push(format!("wrote {}", update.path.display()));
        }
        self.warnings.extend(plan.findings.0);
        if plan.is_rebuilt {
            let warning = Diagnostic::warning(format!(
                "{} was missing; the new file has the field numbers of qwerq.lock, but lacks \
                 reserved numbers and your edits",
                out.display()
            ));
            self.warnings.push(warning.help("restore the old file if you can, and commit it"));
        }
    }

    /// Returns whether inference has stopped at a file that was still being written.
    pub(crate) fn is_waiting(&self) -> bool {
        self.unfinished.is_some()
    }

    /// Returns whether that wait has ended. Inference must then run again even if no file has
    /// changed, to report a file that was left unfinished.
    pub(crate) fn is_overdue(&self) -> bool {
        self.unfinished.as_deref().is_some_and(|path| !is_being_written(path))
    }

    /// Returns whether an error or a mismatch has appeared or gone since an earlier run.
    pub(crate) fn has_other_problems(&self, earlier: &Inferred) -> bool {
        self.failure != earlier.failure || self.mismatches != earlier.mismatches
    }

    /// Prints the changes and the warnings, and returns the failure.
    pub(crate) fn report(&self, mut output: Output) -> Result<(), Failure> {
        for line in &self.lines {
            output.line(line)?;
        }
        output.flush()?;
        warn(&Diagnostics(self.warnings.clone()));
        self.failure.clone().map_or(Ok(()), Err)
    }
}

/// Which tables [`Drift::find`] compares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tables {
    All,
    /// Skips a table if one of its models is missing, as in an image that has only the contracts.
    WithModels,
}

/// The fields and oneofs without which a model refuses a message, by full name. Each has a text of
/// the form `PROBLEM; REMEDY` about the messages that lack it.
pub(crate) type RequiredFields = BTreeMap<String, &'static str>;

/// Returns the fields that the project's models require. Fails if a .proto file is stale, because a
/// verdict on it would say nothing about the changed model.
pub(crate) fn required_fields(path: &Path) -> Result<RequiredFields, Failure> {
    let mut drift = Drift::find(path, Tables::WithModels)?;
    let required = std::mem::take(&mut drift.required);
    drift.check()?;
    Ok(required)
}

/// The differences between the models and their .proto files.
#[derive(Debug, Default)]
pub(crate) struct Drift {
    /// The files that `gen` would change.
    files: BTreeSet<String>,
    changes: Vec<String>,
    /// The fields whose type `gen` leaves for the user to change.
    mismatches: Diagnostics,
    required: RequiredFields,
}

impl Drift {
    /// Compares without writing anything.
    pub(crate) fn find(path: &Path, tables: Tables) -> Result<Drift, Failure> {
        let mut drift = Drift::default();
        let config = read(path);
        let mut models = Models::new(&config);
        for table in config.infer_tables() {
            if tables == Tables::WithModels && !config.models(table).iter().all(|it| it.exists()) {
                continue;
            }

            let plan = match models.plan(table) {
                Ok(plan) => plan,
                // The table may need a type that an earlier one has yet to write.
                Err(_) if !drift.files.is_empty() => break,
                Err(failure) => return Err(failure),
            };
            if !plan.updates.is_empty() {
                drift.files.extend(plan.updates.iter().map(|it| it.path.display().to_string()));
                drift.changes.extend(plan.changes);
            }
            drift.mismatches.0.extend(plan.mismatches.0);
            drift.required.extend(plan.required);
        }
        Ok(drift)
    }

    /// Fails with the differences, if there are any.
    pub(crate) fn check(self) -> Result<(), Failure> {
        if !self.mismatches.0.is_empty() {
            let failure = Failure::failed("a model does not fit its contract");
            return Err(failure.excerpt(self.mismatches.to_string()));
        }
        let Some(cause) = self.summary() else { return Ok(()) };
        let failure = self.changes.iter().fold(Failure::failed(cause), Failure::context);
        Err(failure.next_step("run `qwer-q gen`, and commit the result"))
    }

    /// Prints what `gen` would change. Returns whether there is anything.
    pub(super) fn preview(&self) -> Result<bool, Failure> {
        warn(&self.mismatches);
        if self.files.is_empty() {
            return Ok(false);
        }

        let mut output = Output::stdout();
        for change in &self.changes {
            output.line(change)?;
        }
        for file in &self.files {
            output.line(format!("would write {file}"))?;
        }
        output.line("would then regenerate the code and qwerq.lock")?;
        output.flush()?;
        Ok(true)
    }

    fn summary(&self) -> Option<String> {
        let files: Vec<&str> = self.files.iter().map(String::as_str).collect();
        match files.as_slice() {
            [] => None,
            [one] => Some(format!("{one} is stale, because a model has changed")),
            several => {
                Some(format!("{} are stale, because a model has changed", several.join(" and ")))
            }
        }
    }
}

/// Warns that a command is about to use contracts that lag behind their models. It does not fail,
/// because the committed contracts are what running programs were built from.
pub(crate) fn warn_of_drift(path: &Path) {
    if let Err(failure) = Drift::find(path, Tables::WithModels).and_then(Drift::check) {
        output::note_lines(failure.warning());
    }
}

/// Returns an empty configuration if the file is missing or invalid, which every caller reports.
fn read(path: &Path) -> Config {
    // The caller needs the text too, and a pipe or standard input can be read only once.
    if !path.is_file() || path == Path::new("/dev/stdin") {
        return Config::default();
    }
    Config::of(path, text::file(path)).ok().flatten().unwrap_or_default()
}

/// Infers the tables of a configuration, one after the other.
struct Models<'c> {
    config: &'c Config,
    /// The types that earlier tables define, by their .proto file.
    earlier: BTreeMap<PathBuf, BTreeSet<String>>,
}

impl<'c> Models<'c> {
    fn new(config: &'c Config) -> Models<'c> {
        Models { config, earlier: BTreeMap::new() }
    }

    fn update(&mut self, table: &InferTable, trigger: Trigger) -> Result<Plan, Failure> {
        let plan = self.plan(table)?;
        if trigger == Trigger::Save && !plan.removed.is_empty() {
            let out = self.config.relative(table.out.get_ref());
            let cause = format!(
                "{} is not updated, because its model no longer has {}",
                out.display(),
                plan.removed.join(", ")
            );
            return Err(Failure::failed(cause)
                .next_step("undo the edit, or run `qwer-q gen` to confirm the removal"));
        }

        write(&plan)?;
        Ok(plan)
    }

    fn plan(&mut self, table: &InferTable) -> Result<Plan, Failure> {
        let out = self.config.relative(table.out.get_ref());
        let failure = Failure::failed(format!("cannot infer {}", out.display()));
        let plan = from_table(self.config, table)
            .map_err(|found| failure.clone().excerpt(found.to_string()))?;

        // Each of two such models would remove the other's fields on every run.
        let defined = self.earlier.entry(real_path(&out)).or_default();
        if let Some(name) = plan.types.iter().find(|name| defined.contains(*name))
            && plan.updates.iter().any(|update| update.path == out)
        {
            return Err(failure
                .context(format!("two [[infer]] tables define `{name}` differently"))
                .next_step(format!("give one of them another `message` in {CONFIG}")));
        }
        defined.extend(plan.types.iter().cloned());
        Ok(plan)
    }
}

/// Writes the files that a plan changes.
pub(crate) fn write(plan: &Plan) -> Result<(), Failure> {
    for update in &plan.updates {
        replace(update).map_err(|error| {
            Failure::failed(format!("cannot write {}: {error}", update.path.display()))
        })?;
    }
    Ok(())
}

/// Replaces a file atomically. A partial write, as on a full disk, would lose the field numbers
/// that the `.proto` file records.
fn replace(update: &FileUpdate) -> io::Result<()> {
    let path = real_path(&update.path);
    let folder = path.parent().unwrap_or(&path);
    fs::create_dir_all(folder)?;

    let new = tempfile::Builder::new()
        .make_in(folder, |path| OpenOptions::new().write(true).create_new(true).open(path))?;
    new.as_file().write_all(update.contents.as_bytes())?;
    if let Ok(old) = fs::metadata(&path) {
        new.as_file().set_permissions(old.permissions())?;
    }
    new.persist(&path)?;
    Ok(())
}
