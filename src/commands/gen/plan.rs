//! Determines the outputs, contract source and lock file of a run, from flags or qwerq.toml.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use qwerq_codegen::config::{CONFIG, Config, matches};
use qwerq_codegen::folder::Watched;
use qwerq_codegen::folder::real_path;
use qwerq_codegen::groups::Groups;
use qwerq_codegen::lock::{LOCK, Lock, LockError};
use qwerq_codegen::members::KnownMembers;
use qwerq_codegen::output::MANIFEST;
use qwerq_codegen::routers::Routers;

use super::contracts::{self, Input};
use super::foreign::{Download, Foreign};
use super::recovery::Recovery;
use super::target::Target;
use super::{RunArgs, failure, git};
use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::text;
use crate::output;

/// The inputs and outputs of one run.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) targets: Vec<Target>,
    source: Source,
    /// The groups that qwerq.toml declares; `None` if the run is configured by flags.
    groups: Option<Groups>,
    /// The queue names and patterns whose contracts may belong to another project.
    used: Vec<String>,
    /// Whether those contracts come from the lock instead of the broker.
    pub(super) is_offline: bool,
    /// Whether the run must reproduce the lock, as with `--locked` and `--check`.
    is_frozen: bool,
    /// The names of the `[[queue]]` tables.
    declared: BTreeSet<String>,
    /// The folder of qwerq.lock.
    pub(super) folder: PathBuf,
    /// Whether the run writes and compares qwerq.lock.
    pub(super) keeps_lock: bool,
}

#[derive(Debug)]
enum Source {
    Broker,
    Lock,
    Folder { dir: PathBuf, includes: Vec<PathBuf>, queues: Box<Config> },
}

impl Plan {
    pub(super) fn of(args: &RunArgs) -> Result<Plan, Failure> {
        let folder = folder_of(&args.config.config);
        if let (Some(lang), Some(out)) = (args.lang, &args.out) {
            let source = match &args.from {
                _ if args.locked => Source::Lock,
                Some(dir) => Source::Folder {
                    dir: dir.clone(),
                    includes: args.includes.clone(),
                    queues: Box::new(queues_of(dir)?.writing_to(out)),
                },
                None => Source::Broker,
            };
            return Ok(Plan {
                targets: vec![Target::of_flags(args, lang, out)?],
                source,
                groups: None,
                used: Vec::new(),
                is_offline: args.locked,
                is_frozen: args.locked,
                declared: BTreeSet::new(),
                folder,
                keeps_lock: false,
            });
        }

        if let Some(config) = read(&args.config.config)? {
            let is_frozen = args.locked || args.check;
            return Ok(Plan { is_frozen, ..Plan::of_config(&config, is_frozen)? });
        }
        if args.emit_proto.is_none() {
            return Err(no_config(&args.config.config));
        }

        let source = if args.locked { Source::Lock } else { Source::Broker };
        Ok(Plan {
            targets: Vec::new(),
            source,
            groups: None,
            used: Vec::new(),
            is_offline: args.locked,
            is_frozen: args.locked,
            declared: BTreeSet::new(),
            folder,
            keeps_lock: false,
        })
    }

    /// Builds the plan from qwerq.toml. With `offline`, no broker is contacted.
    pub(super) fn of_config(config: &Config, offline: bool) -> Result<Plan, Failure> {
        let targets = config
            .output_tables()
            .iter()
            .map(|output| Target::of_config(config, output))
            .collect::<Result<Vec<_>, _>>()?;
        let mut folders = BTreeSet::new();
        if let Some(twice) = targets.iter().find(|target| !folders.insert(real_path(&target.out))) {
            let failure =
                Failure::usage(format!("two [[output]] tables write to {}", twice.out.display()));
            return Err(failure.next_step("give each its own `out`"));
        }

        let source = match config.from() {
            Some(dir) => {
                let queues = if config.names_queues() {
                    config.clone()
                } else {
                    queues_of(&dir)?.inside(config)
                };
                Source::Folder { dir, includes: config.includes(), queues: Box::new(queues) }
            }
            None if offline => Source::Lock,
            None => Source::Broker,
        };
        let names = config.queues().iter().filter_map(|table| table.name.as_ref());
        Ok(Plan {
            used: used_queues(config, &targets),
            is_offline: offline,
            is_frozen: false,
            declared: names.map(|name| name.get_ref().clone()).collect(),
            targets,
            source,
            groups: Some(config.groups()),
            folder: config.folder().to_owned(),
            keeps_lock: true,
        })
    }

    /// Returns an output's name in the lock: its directory, relative to the lock.
    pub(super) fn name_of(&self, target: &Target) -> String {
        let out = target.out.strip_prefix(&self.folder).unwrap_or(&target.out);
        out.components()
            .map(|part| part.as_os_str().to_string_lossy())
            .collect::<Vec<_>>()
            .join("/")
    }

    /// Whether the contracts are those of a folder of .proto files.
    pub(super) fn is_schema_first(&self) -> bool {
        matches!(self.source, Source::Folder { .. })
    }

    /// Whether the contracts are downloaded from a broker.
    pub(super) fn asks_broker(&self) -> bool {
        matches!(self.source, Source::Broker)
    }

    /// Whether qwerq.toml asks for the queue by its name, or by a pattern other than `*`.
    pub(super) fn names(&self, target: &Target, queue: &str) -> bool {
        self.declared.contains(queue)
            || target.subset.contains_key(queue)
            || target.queues.iter().any(|pattern| pattern != "*" && matches(pattern, queue))
    }

    /// Loads the contracts and groups for the run.
    pub(super) fn contracts(&self, broker: &BrokerArgs) -> Result<Input, Failure> {
        let mut input = self.input_from_source(broker)?;
        for (queue, groups) in self.groups.iter().flatten() {
            input.groups.of_config.entry(queue.clone()).or_default().extend(groups.iter().cloned());
        }
        Ok(input)
    }

    fn input_from_source(&self, broker: &BrokerArgs) -> Result<Input, Failure> {
        if matches!(self.source, Source::Lock) {
            let lock = self.lock()?;
            return Ok(Input { before: lock.clone(), ..self.input_from_lock(&lock)? });
        }

        let mut earlier = match self.keeps_lock {
            true => Recovery::read(&self.folder),
            false => Recovery::empty(&self.folder),
        };
        let input = match &self.source {
            Source::Folder { dir, includes, queues } => {
                let all_types = self.targets.iter().any(|target| target.queues.is_empty());
                let lock = &earlier.lock;
                let mut input = contracts::of_folder(dir, includes, queues, all_types, lock)?;
                self.add_foreign(&mut input, &mut earlier, broker);
                input
            }
            Source::Broker | Source::Lock => self.download(&mut earlier, broker)?,
        };
        earlier.warn_of_outdated(&input.contracts);
        Ok(Input { before: earlier.lock, ..input })
    }

    /// Loads a lock's contracts. qwerq.toml, if there is one, replaces the groups that came from it.
    fn input_from_lock(&self, lock: &Lock) -> Result<Input, Failure> {
        let mut input = contracts::of_lock(lock)?;
        if self.groups.is_some() {
            input.groups.of_config.clear();
        }
        Ok(input)
    }

    /// Adds other projects' contracts to the project's own.
    fn add_foreign(&self, input: &mut Input, earlier: &mut Recovery<'_>, broker: &BrokerArgs) {
        let own: Vec<&str> = input.sources.keys().map(String::as_str).collect();
        let foreign = Foreign::new(&self.used, &own);
        if foreign.is_empty() {
            return;
        }

        let download = match self.is_offline {
            true => Download::Skipped,
            false => foreign.download(input, &earlier.lock, broker),
        };
        // Skip recovery if the download succeeded, so that deleting the lock produces a fresh one.
        if download != Download::Done && !self.is_frozen {
            earlier.adopt_incoming(|queue| foreign.contains(queue));
            earlier.complete(self.generated_queues().filter(|queue| foreign.contains(queue)));

            // An ignored output outlives a branch switch, so an intact lock overrules it.
            let is_intact = !earlier.is_damaged && self.folder.join(LOCK).is_file();
            if is_intact && !earlier.lost.is_empty() && self.git_ignores_outputs() {
                earlier.lost.clear();
            }
        }
        foreign.add_locked(input, &earlier.lock, &self.targets, &download);

        let lost = earlier.lost.iter().filter(|queue| foreign.contains(queue));
        input.lost = lost.filter(|queue| !input.has_contract(queue)).cloned().collect();
    }

    /// Returns whether Git ignores every output that exists.
    fn git_ignores_outputs(&self) -> bool {
        let mut existing = self.targets.iter().filter(|target| target.out.is_dir());
        existing.all(|target| git::git(&target.out, &["check-ignore", "--quiet", MANIFEST]).is_ok())
    }

    /// Downloads all wanted contracts. Without a broker, it can still resolve a merge conflict.
    fn download(&self, earlier: &mut Recovery<'_>, broker: &BrokerArgs) -> Result<Input, Failure> {
        let wants = |queue: &str| self.wants(queue);
        let failure = match broker::block_on(contracts::of_broker(broker, wants, &earlier.lock)) {
            Ok(input) => return Ok(input),
            Err(failure) => failure,
        };
        if !earlier.is_damaged || earlier.lock.contracts().is_empty() {
            return Err(failure);
        }

        output::note(format!("note: repairing {LOCK} without the broker: {}", failure.sentence()));
        earlier.complete(self.generated_queues());
        let mut input = self.input_from_lock(&earlier.lock)?;
        input.contracts.retain(|contract| wants(&contract.queue));
        input.routers.retain(|queue, _| wants(queue));
        input.groups.of_broker.retain(|queue, _| wants(queue));
        input.lost = earlier.lost.iter().filter(|queue| wants(queue)).cloned().collect();
        Ok(input)
    }

    /// Returns the queues that an output has a client for, and still wants.
    fn generated_queues(&self) -> impl Iterator<Item = String> {
        self.targets.iter().flat_map(|target| {
            // Writing the output reports an unreadable manifest.
            let members = KnownMembers::read(&target.out).unwrap_or_default();
            members.names.into_keys().filter(move |queue| target.wants(queue))
        })
    }

    /// Returns the paths that the contracts come from, other than the project's qwerq.toml.
    pub(super) fn watched(&self) -> Watched {
        let Source::Folder { dir, includes, queues } = &self.source else {
            return Watched::default();
        };
        let mut watched = qwerq_codegen::folder::watched(dir, includes, queues);
        watched.files.insert(dir.join(CONFIG));
        watched
    }

    /// Returns the folders that import paths are relative to. Empty without .proto files.
    pub(super) fn import_dirs(&self) -> Vec<PathBuf> {
        let Source::Folder { dir, queues, .. } = &self.source else { return Vec::new() };
        qwerq_codegen::folder::import_dirs(dir, &[], queues)
    }

    /// Returns the project's own queues that keep no records.
    pub(super) fn without_records(&self, jobs: &Routers) -> BTreeSet<String> {
        match &self.source {
            Source::Folder { queues, .. } => {
                &queues.without_records() | &queues.jobs_without_records(jobs)
            }
            Source::Broker | Source::Lock => BTreeSet::new(),
        }
    }

    /// Whether some output has a client for the queue.
    pub(super) fn wants(&self, queue: &str) -> bool {
        self.targets.is_empty() || self.targets.iter().any(|target| target.wants(queue))
    }

    /// Whether `gen` takes the queue's contract from the broker. This compiles no file: the queues
    /// of the project's own services are found in `lock`.
    pub(super) fn fetches(&self, queue: &str, lock: &Lock) -> bool {
        let Source::Folder { queues, .. } = &self.source else { return self.wants(queue) };
        let typed = queues.queues().iter().filter(|table| table.carried.is_some());
        let named = typed.filter_map(|table| Some(table.name.as_ref()?.get_ref().as_str()));
        let unnumbered = lock.contracts().iter().filter(|contract| contract.version == 0);
        let jobs = lock.routers.keys().filter(|job| queues.router_table(job).is_some());
        let locked = unnumbered.map(|it| &it.queue).chain(jobs).map(String::as_str);
        let own: Vec<&str> = named.chain(locked).collect();
        Foreign::new(&self.used, &own).contains(queue)
    }

    /// Whether the project names a queue besides those that it declares a contract for.
    pub(super) fn has_foreign_queues(&self) -> bool {
        self.used.iter().any(|pattern| self.fetches(pattern, &Lock::default()))
    }

    /// Reads the lock. Fails if it does not exist.
    pub(super) fn lock(&self) -> Result<Lock, Failure> {
        let lock = Lock::read(&self.folder).map_err(|error| lock_failure(&error))?;
        lock.ok_or_else(|| {
            Failure::failed(format!("there is no {}", self.folder.join(LOCK).display()))
                .next_step("run `qwer-q gen` with a qwerq.toml once, and commit the result")
        })
    }
}

/// Returns what the outputs list in `queues`, and the wanted queues that are declared without a
/// contract or options. A table that sets options declares the project's own untyped queue.
fn used_queues(config: &Config, targets: &[Target]) -> Vec<String> {
    let declared = config
        .queues()
        .iter()
        .filter(|table| table.carried.is_none() && table.options.is_empty())
        .filter_map(|table| Some(table.name.as_ref()?.get_ref()))
        .filter(|queue| targets.is_empty() || targets.iter().any(|target| target.wants(queue)));
    targets.iter().flat_map(|target| &target.queues).chain(declared).cloned().collect()
}

/// Reads qwerq.toml. Fails if it does not exist.
pub(super) fn config(path: &Path) -> Result<Config, Failure> {
    read(path)?.ok_or_else(|| no_config(path))
}

pub(super) fn lock_failure(error: &LockError) -> Failure {
    let failure = Failure::failed(error.to_string());
    match error {
        LockError::Io { .. } => failure,
        LockError::Broken { .. } => failure.next_step(
            "restore both files from version control, or regenerate them with `qwer-q gen`",
        ),
    }
}

fn read(path: &Path) -> Result<Option<Config>, Failure> {
    Config::of(path, text::file(path)).map_err(|found| {
        Failure::usage(format!("{} is invalid", path.display())).excerpt(found.to_string())
    })
}

fn queues_of(dir: &Path) -> Result<Config, Failure> {
    let path = dir.join(CONFIG);
    Ok(Config::of(&path, text::file(&path)).map_err(|found| failure(&found))?.unwrap_or_default())
}

fn no_config(path: &Path) -> Failure {
    Failure::usage(format!("there is no {}, and no output was specified", path.display()))
        .next_step(
            "give --lang and --out, or write a qwerq.toml with `[[output]]`, `lang = \
            \"rust\"` and `out = \"src/queues\"`",
        )
}

fn folder_of(config: &Path) -> PathBuf {
    config.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new(".")).to_owned()
}
