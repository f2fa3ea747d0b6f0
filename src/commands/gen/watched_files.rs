//! Detects changes to a project's input files, for `dev` and `gen --watch`.
//!
//! It polls, because file system events often do not arrive on container mounts. Searching a large
//! tree is slow, so most polls only compare modification times: those of the known input files,
//! which reveal a save, and those of the folders, which reveal a new file. An occasional full
//! search covers file systems that do not update a folder's modification time.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use qwerq_codegen::folder::Watched;
use qwerq_codegen::infer::models;

use super::plan::{self, Plan};

/// How often the known input files are compared. The maximum bounds the time to notice a save.
const FILES: Interval = Interval { cost_factor: 300, max: Duration::from_millis(450) };

/// How often the folders are compared.
const FOLDERS: Interval = Interval { cost_factor: 250, max: Duration::from_secs(5) };

/// How often the tree is searched although nothing seems to have changed.
const SEARCH: Interval = Interval { cost_factor: 1_000, max: Duration::from_secs(60) };

/// The time between two runs of a check. It grows with the check's cost, so that a large project
/// takes no more CPU time than a small one.
struct Interval {
    /// The interval as a multiple of the check's duration.
    cost_factor: u32,
    max: Duration,
}

impl Interval {
    /// Returns when to repeat a check that began at `started` and has just ended.
    fn next_run(&self, started: Instant) -> Instant {
        started + (started.elapsed() * self.cost_factor).min(self.max)
    }
}

/// A path with its modification time and length, or with `None` if it does not exist.
type Stamp = (PathBuf, Option<(SystemTime, u64)>);

/// The state of a project's input files at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FileStamps {
    stamps: Vec<Stamp>,
    /// The sources of the `[[infer]]` tables.
    models: Vec<Stamp>,
    /// Why the other files are unknown, if qwerq.toml is invalid.
    error: Option<String>,
    /// Whether the project also takes contracts from a broker.
    pub(super) asks_broker: bool,
}

impl FileStamps {
    /// Returns whether the two states differ in no file other than a model.
    pub(crate) fn has_same_contracts(&self, other: &FileStamps) -> bool {
        self.stamps == other.stamps && self.error == other.error
    }
}

/// The input files of the project that one qwerq.toml describes.
pub(crate) struct WatchedFiles {
    config: PathBuf,
    files: FileStamps,
    folders: Vec<Stamp>,
    files_due: Instant,
    folders_due: Instant,
    search_due: Instant,
}

impl WatchedFiles {
    pub(crate) fn new(config: &Path) -> WatchedFiles {
        let now = Instant::now();
        WatchedFiles {
            config: config.to_owned(),
            files: FileStamps::default(),
            folders: Vec::new(),
            files_due: now,
            folders_due: now,
            search_due: now,
        }
    }

    /// Runs the checks that are due, and returns the last known state.
    pub(crate) fn poll(&mut self) -> &FileStamps {
        let known = self.files.stamps.iter().chain(&self.files.models);
        let needs_search = self.search_due <= Instant::now()
            || has_changed(known, &mut self.files_due, &FILES)
            || has_changed(self.folders.iter(), &mut self.folders_due, &FOLDERS);
        if needs_search { self.search() } else { &self.files }
    }

    /// Returns the state `before` with the files that inference has written since, so that they do
    /// not cause another run. A model that was saved in the meantime still does.
    pub(crate) fn after_inference(&mut self, before: FileStamps) -> FileStamps {
        if before.models.is_empty() {
            return before;
        }
        FileStamps { models: before.models, ..self.search().clone() }
    }

    /// Searches the whole project, and returns its current state.
    pub(crate) fn search(&mut self) -> &FileStamps {
        let started = Instant::now();
        let mut files =
            FileStamps { stamps: vec![stamp(self.config.clone())], ..FileStamps::default() };
        let mut watched = Watched::default();
        let config = plan::config(&self.config);
        let models = config.as_ref().map(models::watched).unwrap_or_default();
        match config.and_then(|config| Plan::of_config(&config, false)) {
            Ok(plan) => {
                files.asks_broker = plan.asks_broker() || plan.has_foreign_queues();
                watched = plan.watched();
            }
            Err(failure) => files.error = Some(failure.report()),
        }
        files.stamps.extend(watched.files.into_iter().map(stamp));
        files.models.extend(models.files.into_iter().map(stamp));
        watched.folders.extend(models.folders);
        let folders: Vec<Stamp> = watched.folders.into_iter().map(stamp).collect();

        // A file may be added after its folder was listed and before it was stamped, so only two
        // equal results in a row are trusted. After an error there are no folders to compare.
        let is_stable = !folders.is_empty() && folders == self.folders && files == self.files;
        self.search_due = if is_stable { SEARCH.next_run(started) } else { started };
        self.folders = folders;
        self.files = files;
        &self.files
    }
}

/// Compares `stamps` with the disk if `due` has passed, and schedules the next comparison.
fn has_changed<'s>(
    mut stamps: impl Iterator<Item = &'s Stamp>,
    due: &mut Instant,
    interval: &Interval,
) -> bool {
    let started = Instant::now();
    if started < *due {
        return false;
    }
    let has_changed = stamps.any(|(path, known)| time_and_length(path) != *known);
    *due = interval.next_run(started);
    has_changed
}

fn stamp(path: PathBuf) -> Stamp {
    let state = time_and_length(&path);
    (path, state)
}

fn time_and_length(path: &Path) -> Option<(SystemTime, u64)> {
    let metadata = path.metadata().ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use super::*;

    /// Returns a project whose files and folders are due for a comparison, but not for a search.
    fn project() -> (tempfile::TempDir, WatchedFiles) {
        let root = tempfile::tempdir().unwrap();
        let config = root.path().join("qwerq.toml");
        let text = "from = \".\"\n[[output]]\nlang = \"rust\"\nout = \"queues\"\n";
        fs::write(&config, text).unwrap();
        fs::write(root.path().join("order.proto"), "").unwrap();
        fs::create_dir_all(root.path().join("app/billing")).unwrap();
        reset_time(&root.path().join("app/billing"));

        let mut watched = WatchedFiles::new(&config);
        assert_eq!(watched.search().error, None);
        watched.search_due += Duration::from_secs(3_600);
        (root, watched)
    }

    fn reset_time(folder: &Path) {
        File::open(folder).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    }

    #[test]
    fn saved_and_new_files_are_noticed_before_the_next_search() {
        for file in ["order.proto", "qwerq.toml", "app/billing/invoice.proto"] {
            let (root, mut watched) = project();
            let before = watched.files.clone();
            fs::write(root.path().join(file), "\n").unwrap();
            assert_ne!(*watched.poll(), before, "{file}");
        }
    }

    #[test]
    fn the_search_finds_a_new_file_whose_folder_keeps_its_time() {
        let (root, mut watched) = project();
        let before = watched.files.clone();
        fs::write(root.path().join("app/billing/invoice.proto"), "").unwrap();
        watched.folders = watched.folders.drain(..).map(|(path, _)| stamp(path)).collect();
        assert_eq!(*watched.poll(), before);

        watched.search_due = Instant::now();
        assert_ne!(*watched.poll(), before);
    }
}
