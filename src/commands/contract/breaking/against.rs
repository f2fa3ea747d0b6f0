//! Resolves `--against` (a git ref, directory, qwerq.toml or qwerq.lock) and loads its contracts.

use std::path::{Path, PathBuf};

use qwerq_codegen::config::CONFIG;
use qwerq_codegen::lock::LOCK;

use super::contracts::{Snapshot, Source};
use super::revision::{Checkout, Missing, Revision};
use crate::commands::apply::offline::Declared;
use crate::failure::Failure;
use crate::output;

/// The baseline to compare with.
#[derive(Debug)]
pub(super) struct Base {
    /// The baseline's name in messages.
    pub(super) name: String,
    pub(super) contracts: Snapshot,
    /// The queues of its qwerq.toml. Empty if there is none that can be read.
    pub(super) declared: Declared,
    /// A caveat that explains why a reported break may not come from the current changes.
    pub(super) caveat: Option<String>,
}

/// The project to compare, as given on the command line.
#[derive(Debug, Clone, Copy)]
pub(super) enum Project<'a> {
    /// A qwerq.toml, or where it would be.
    Config(&'a Path),
    /// A folder of .proto files.
    Folder(&'a Path),
}

impl Project<'_> {
    fn path(&self) -> &Path {
        let (Project::Config(path) | Project::Folder(path)) = self;
        path
    }

    /// Returns the path of the qwerq.toml of a revision.
    fn config_of(&self, revision: &Snapshot) -> PathBuf {
        let named = match self {
            Project::Config(path) => path.file_name().map(|name| revision.folder().join(name)),
            Project::Folder(_) => None,
        };
        named.filter(|path| path.is_file()).unwrap_or_else(|| revision.folder().join(CONFIG))
    }

    fn folder(&self) -> &Path {
        let folder = match self {
            Project::Config(path) => path.parent().unwrap_or(Path::new("")),
            Project::Folder(path) => path,
        };
        if folder == Path::new("") { Path::new(".") } else { folder }
    }
}

/// Resolves the baseline named by `text`. `now` is the source of the current contracts.
pub(super) fn find(text: &str, project: Project<'_>, now: &Source) -> Result<Base, Failure> {
    let path = Path::new(text);
    let is_path = path.is_absolute() || [".", ".."].iter().any(|dots| path.starts_with(dots));
    if is_path {
        return if path.exists() {
            base_at_path(path, project, now)
        } else {
            Err(Failure::failed(format!("there is no {text}")))
        };
    }

    match (path.exists(), Revision::find(project.folder(), text)) {
        (true, Ok(revision)) => Err(Failure::failed(format!(
            "`{text}` is both a path and a git ref"
        ))
        .next_step(format!(
            "write `--against ./{text}` for the path, `--against {}` for the ref",
            revision.full_name
        ))),
        (true, Err(_)) => base_at_path(path, project, now),
        (false, Ok(revision)) => base_at_revision(&revision, None, project, now),
        (false, Err(missing)) => {
            if let Some((name, inside)) = text.split_once(':')
                && let Ok(revision) = Revision::find(project.folder(), name)
            {
                return base_at_revision(&revision, Some(inside), project, now);
            }
            let failure =
                Failure::failed(format!("there is no git ref, directory or lock `{text}`"));
            Err(match missing {
                Missing::Repository(reason) => failure.excerpt(reason).next_step(
                    "run it in a clone that git can read, or name a directory or a lock by its \
                     path",
                ),
                Missing::Commit { is_shallow } => failure
                    .context(format!("git cannot find the commit `{text}`"))
                    .next_step(how_to_fetch(text, is_shallow)),
            })
        }
    }
}

/// Returns advice on fetching a commit that the clone lacks.
fn how_to_fetch(text: &str, is_shallow: bool) -> String {
    let name = text.split(':').next().unwrap_or(text);
    let name = name.strip_prefix("origin/").unwrap_or(name);
    let is_plain = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_alphanumeric() || ['.', '_', '-', '/'].contains(&c));
    // Suggest `--depth` only for a shallow clone, because it would truncate the history of a full
    // one.
    match (is_plain, is_shallow) {
        (true, true) => format!(
            "this is a shallow clone; fetch the branch with `git fetch --depth 1 origin \
             {name}:{name}`, or a tag with `git fetch --depth 1 origin tag {name}`"
        ),
        (true, false) => {
            format!("correct the name, or fetch it first, `git fetch origin {name}:{name}`")
        }
        (false, true) => {
            "this is a shallow clone; fetch more history, on GitHub with `fetch-depth: 2`"
                .to_owned()
        }
        (false, false) => "correct the name".to_owned(),
    }
}

fn base_at_path(path: &Path, project: Project<'_>, now: &Source) -> Result<Base, Failure> {
    let source = source_at(path, project, now)?;
    let contracts = source
        .read()?
        .ok_or_else(|| Failure::failed(format!("there is no {LOCK} in {}", path.display())))?;
    let config = if path.is_dir() { project.config_of(&contracts) } else { path.to_owned() };
    let declared = contracts.declared(&config).unwrap_or_default();
    Ok(Base { name: path.display().to_string(), contracts, declared, caveat: None })
}

/// Resolves a file system path to a contract source.
fn source_at(path: &Path, project: Project<'_>, now: &Source) -> Result<Source, Failure> {
    if path.is_dir() {
        // The path may be the root of another checkout.
        let same = path.join(project.path());
        let config =
            if project.path().is_relative() && same.is_file() { same } else { path.join(CONFIG) };
        return match Source::of_config(&config)? {
            Some(source) => Ok(source),
            None => Ok(Source::of_folder(path, includes(now), excluded(now))?),
        };
    }
    let folder = path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."));
    match path.file_name() {
        Some(name) if name == LOCK => Ok(Source::Lock(folder.to_owned())),
        _ if path.extension().is_some_and(|extension| extension == "toml") => {
            Source::of_config(path)?
                .ok_or_else(|| Failure::failed(format!("there is no {}", path.display())))
        }
        _ => Err(Failure::failed(format!("{} is neither a {LOCK} nor a {CONFIG}", path.display()))
            .next_step("specify its directory, or a git ref")),
    }
}

fn includes(now: &Source) -> &[PathBuf] {
    match now {
        Source::Files { includes, .. } => includes,
        Source::Lock(_) => &[],
    }
}

fn excluded(now: &Source) -> &[String] {
    match now {
        Source::Files { queues, .. } => queues.excluded(),
        Source::Lock(_) => &[],
    }
}

fn base_at_revision(
    revision: &Revision,
    inside: Option<&str>,
    project: Project<'_>,
    now: &Source,
) -> Result<Base, Failure> {
    let checkout =
        revision.check_out(inside.map_or(project.path(), Path::new)).map_err(|reason| {
            Failure::failed(format!("cannot read {}", revision.shown())).excerpt(reason)
        })?;
    let source = match inside {
        Some(path) => Some(source_at(&checkout.folder().join(path), project, now)?),
        None => same_place(&checkout, revision, project, now)?,
    };
    let contracts = match source {
        Some(source) => read(&checkout, &source, revision, project).map_err(|failure| {
            // Show the git path instead of the temporary copy.
            let copy = format!("{}/", checkout.folder().display());
            failure.reworded(|text| text.replace(&copy, &format!("{}:", revision.name)))
        })?,
        None => None,
    };
    let none = if contracts.is_none() { ", which has no contracts" } else { "" };
    let declared = contracts.as_ref().and_then(|it| it.declared(&project.config_of(it)).ok());
    Ok(Base {
        declared: declared.unwrap_or_default(),
        name: format!("{}{none}", revision.shown()),
        contracts: contracts.unwrap_or_default(),
        caveat: revision.caveat.clone(),
    })
}

/// Returns the source of the project's contracts in an earlier commit, or `None` if it had none.
fn same_place(
    checkout: &Checkout,
    revision: &Revision,
    project: Project<'_>,
    now: &Source,
) -> Result<Option<Source>, Failure> {
    let outside =
        |path: &Path| Failure::failed(format!("{} is not in a git repository", path.display()));
    let place = checkout.place_of(project.path()).ok_or_else(|| outside(project.path()))?;
    let includes: Vec<PathBuf> = includes(now)
        .iter()
        .map(|dir| checkout.place_of(dir).unwrap_or_else(|| dir.clone()))
        .collect();
    if let Project::Folder(_) = project {
        return Ok(place
            .is_dir()
            .then(|| Source::of_folder(&place, &includes, &[]))
            .transpose()?);
    }
    if let Some(source) = Source::of_config(&place)? {
        return Ok(Some(source));
    }

    match checkout.gone(project.path().file_name().unwrap_or_default())[..] {
        // The file was moved.
        [moved] => return Ok(Source::of_config(&checkout.folder().join(moved))?),
        [] => {}
        [first, ..] => {
            let failure = Failure::failed(format!(
                "{} does not contain {}, but contains several candidates that have since been \
                 removed",
                revision.shown(),
                project.path().display()
            ));
            return Err(failure.next_step(format!(
                "name the one to compare with: `--against {}:{}`",
                revision.name,
                first.display()
            )));
        }
    }

    // The .proto files may be older than the qwerq.toml.
    let Source::Files { dir, .. } = now else { return Ok(None) };
    let there = checkout
        .place_of(dir)
        .filter(|dir| qwerq_codegen::folder::files(dir).is_ok_and(|files| !files.is_empty()));
    Ok(there.map(|dir| Source::of_folder(&dir, &includes, excluded(now))).transpose()?)
}

/// Reads the contracts of a source. If the .proto files do not compile or are not in the
/// repository, falls back to the lock beside them, which has the contracts that the code was
/// generated from.
fn read(
    checkout: &Checkout,
    source: &Source,
    revision: &Revision,
    project: Project<'_>,
) -> Result<Option<Snapshot>, Failure> {
    let Source::Files { folder, dir, includes, queues } = source else { return Ok(source.read()?) };
    let includes = includes.iter().map(|dir| checkout.import_dir(dir)).collect();
    let failure = match checkout.resolved(dir) {
        Ok(dir) => {
            match (Source::Files { folder: folder.clone(), dir, includes, queues: queues.clone() })
                .read()
            {
                Ok(contracts) => return Ok(contracts),
                Err(unreadable) => unreadable.into(),
            }
        }
        // Otherwise the current files would be compared with themselves.
        Err(outside) => Failure::failed(format!(
            "{} is not in the repository, so git has no earlier version of it",
            outside.display()
        )),
    };
    let lock = match project {
        Project::Config(_) => Source::Lock(folder.clone()).read().ok().flatten(),
        Project::Folder(_) => None,
    };
    if let Some(contracts) = lock {
        output::note(format!(
            "the .proto files of {} cannot be read; its {LOCK} is compared instead",
            revision.shown()
        ));
        return Ok(Some(contracts));
    }

    let missing = checkout
        .missing
        .iter()
        .map(|module| format!("the submodule {module} is missing; fetch it"));
    Err(missing.fold(failure, Failure::context).next_step(
        "compare with a commit whose .proto files compile, or with a directory or a \
            lock",
    ))
}
