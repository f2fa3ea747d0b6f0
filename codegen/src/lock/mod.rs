//! `qwerq.lock` and its descriptor file: the contracts that an output was made from, committed
//! beside the code.
//!
//! The lock is sorted TOML with one `[[contract]]` a queue; the descriptors of all contracts are
//! one FileDescriptorSet, each file once, source info kept because doc comments come from there
//! (docs/adr/clients/0012). Declared groups and job types are stored in comments.
//! Nothing here knows where contracts come from or what is made of them. `damaged` reads what is
//! left of a lock after a merge conflict.

mod damaged;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    fs, io,
    path::{Path, PathBuf},
};

use prost::{Message, bytes::Bytes};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use crate::contract::ContractSource;
use crate::descriptor::raw_files::{self, FileName, RawFiles};
use crate::file_paths::FilePaths;
use crate::groups::Groups;
use crate::members::{self, Member};
use crate::output::conflict_markers;
pub use crate::output::lock_files::{DESCRIPTORS, LOCK};
use crate::output::{Stale, difference};
use crate::routers::Routers;
use crate::saved_text;
pub use damaged::{DamagedLock, ListedContract};

/// The format that this version writes, and the only one that it reads.
const FORMAT: u32 = 1;

/// The line suffix for a group that comes from the broker rather than qwerq.toml.
const BROKER_SUFFIX: &str = ", from the broker";

/// The contents of a lock file and its descriptor file.
#[derive(Debug, Clone, Default)]
pub struct Lock {
    contracts: Vec<ContractSource>,
    /// Member names that cannot be derived from the contracts alone, by output and queue.
    members: BTreeMap<(String, String), String>,
    /// The comment lines with the file paths that cannot be derived from the contracts alone.
    file_paths: BTreeSet<String>,
    /// The declared groups.
    pub groups: DeclaredGroups,
    /// The job types of routers.
    pub routers: Routers,
    /// The Go packages that are imported instead of generated, as (output, import path).
    pub go_imports: BTreeSet<(String, String)>,
    /// The Go outputs that have aliases for their imported packages.
    pub go_aliases: BTreeSet<String>,
    /// The contracts that get no client because they conflict with others, as (output, queue).
    pub skipped: BTreeSet<(String, String)>,
}

/// The declared groups by their source. A run without a broker keeps those of the broker, and takes
/// the others from qwerq.toml.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeclaredGroups {
    /// The consumer groups declared by `[[queue.group]]` tables.
    pub of_config: Groups,
    /// Groups from broker queues with `--groups declared`. Used if qwerq.toml declares none for the
    /// queue.
    pub of_broker: Groups,
}

impl DeclaredGroups {
    /// Returns the effective groups. For each queue, qwerq.toml takes precedence over the broker.
    #[must_use]
    pub fn all(&self) -> Groups {
        self.of_broker.clone().into_iter().chain(self.of_config.clone()).collect()
    }

    /// Reads the lines of a lock. `qwerq-macros` reads them too.
    fn read(text: &str) -> DeclaredGroups {
        let mut groups = DeclaredGroups::default();
        for (group, queue) in text
            .lines()
            .filter_map(|line| line.trim().strip_prefix("# group ")?.split_once(" of queue "))
        {
            let (source, queue) = match queue.strip_suffix(BROKER_SUFFIX) {
                Some(queue) => (&mut groups.of_broker, queue),
                None => (&mut groups.of_config, queue),
            };
            source.entry(queue.to_owned()).or_default().insert(group.to_owned());
        }
        groups
    }

    fn lines(&self) -> String {
        let mut lines = String::new();
        for (queue, groups) in self.all() {
            let source = if self.of_config.contains_key(&queue) { "" } else { BROKER_SUFFIX };
            lines.extend(
                groups.iter().map(|group| format!("# group {group} of queue {queue}{source}\n")),
            );
        }
        lines
    }
}

/// Why a lock cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// A file system operation failed.
    #[error("{path}: {error}", path = path.display())]
    Io {
        /// The path of the affected file.
        path: PathBuf,
        /// The underlying I/O error.
        error: io::Error,
    },
    /// The lock file exists but is invalid.
    #[error("{path}: {what}", path = path.display())]
    Broken {
        /// The path of the affected file.
        path: PathBuf,
        /// A description of the problem and its location.
        what: String,
    },
}

/// The value of the key `runtime`, which has no effect. It never changes, because `gen --locked`
/// and `gen --check` would then fail for every committed lock.
const RUNTIME: &str = ">=0.1.0, <0.2";

/// The lock's text, as it is read.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Text {
    format: u32,
    #[expect(dead_code, reason = "the format requires the key, but its value has no effect")]
    runtime: String,
    descriptors: DescriptorFile,
    #[serde(default)]
    contract: Vec<LockedContract>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct DescriptorFile {
    file: String,
    sha256: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct LockedContract {
    queue: String,
    version: u32,
    message_type: String,
    reply_type: Option<String>,
    result_type: Option<String>,
    fingerprint: String,
    files: Vec<String>,
}

/// All files of all contracts, each content once, with the names that the lock calls them by.
#[derive(Default)]
struct Files {
    set: RawFiles,
    keys: Vec<String>,
}

impl Lock {
    /// A lock of these contracts, in any order.
    #[must_use]
    pub fn new(mut contracts: Vec<ContractSource>) -> Lock {
        contracts.sort_by(|a, b| a.queue.cmp(&b.queue));
        Lock { contracts, ..Lock::default() }
    }

    /// Records an output's member names. `out` is its folder as written in qwerq.toml.
    pub fn remember(&mut self, out: &str, members: &[Member]) {
        let unusual = members.iter().filter(|member| !member.is_plain);
        self.members.extend(
            unusual.map(|member| ((out.to_owned(), member.queue.clone()), member.name.clone())),
        );
    }

    /// Returns the recorded (queue, member name) pairs for the outputs selected by `of`.
    pub fn members(&self, of: impl Fn(&str) -> bool) -> impl Iterator<Item = (String, String)> {
        self.members
            .iter()
            .filter(move |((out, _), _)| of(out))
            .map(|((_, queue), name)| (queue.clone(), name.clone()))
    }

    /// Records the paths of an output's files that share a name.
    pub fn remember_paths(&mut self, out: &str, paths: &FilePaths) {
        self.file_paths.extend(paths.lines().iter().map(|line| format!("{line} in {out}")));
    }

    /// Returns the recorded file paths of an output.
    #[must_use]
    pub fn paths(&self, out: &str) -> FilePaths {
        let suffix = format!(" in {out}");
        FilePaths::parse(self.file_paths.iter().filter_map(|line| line.strip_suffix(&suffix)))
    }

    /// The contracts, sorted by queue.
    #[must_use]
    pub fn contracts(&self) -> &[ContractSource] {
        &self.contracts
    }

    /// Adds a contract, or replaces that of its queue.
    pub fn insert(&mut self, contract: ContractSource) {
        match self.contracts.binary_search_by(|known| known.queue.cmp(&contract.queue)) {
            Ok(at) => self.contracts[at] = contract,
            Err(at) => self.contracts.insert(at, contract),
        }
    }

    /// Returns the contract of a queue.
    #[must_use]
    pub fn contract(&self, queue: &str) -> Option<&ContractSource> {
        let at = self.contracts.binary_search_by(|known| known.queue.as_str().cmp(queue)).ok()?;
        Some(&self.contracts[at])
    }

    /// Reads the lock file in `folder`. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the lock file is unreadable, is malformed (after a bad merge, for example), or does
    /// not match its descriptor file.
    pub fn read(folder: &Path) -> Result<Option<Lock>, LockError> {
        let path = folder.join(LOCK);
        let Some(bytes) = read(&path)? else { return Ok(None) };
        let descriptors = read(&folder.join(DESCRIPTORS))?;
        let lock = Lock::parse(&bytes, descriptors.as_deref());
        lock.map(Some).map_err(|what| LockError::Broken { path, what })
    }

    /// Returns the queues whose contracts the lock in `folder` has from a broker. This needs no
    /// descriptor file. Returns `None` if the lock exists but its text is unreadable.
    #[must_use]
    pub fn downloaded_queues(folder: &Path) -> Option<BTreeSet<String>> {
        let Some(bytes) = read(&folder.join(LOCK)).ok()? else { return Some(BTreeSet::new()) };
        let text: Text = toml::from_str(&saved_text::plain(&bytes)).ok()?;
        let downloaded = text.contract.into_iter().filter(|contract| contract.version > 0);
        Some(downloaded.map(|contract| contract.queue).collect())
    }

    /// Parses the contents of a lock file and of its descriptor file, if that exists.
    ///
    /// # Errors
    /// Describes why the files are malformed, or do not belong together.
    pub fn parse(lock: &[u8], descriptors: Option<&[u8]>) -> Result<Lock, String> {
        let text = std::str::from_utf8(lock).map_err(|_| "is not UTF-8")?;
        if conflict_markers::has_conflict(text) {
            return Err("has an unresolved merge conflict".to_owned());
        }
        let comments = Lock::of_comments(text);

        let text: Text = toml::from_str(text).map_err(|error: toml::de::Error| {
            // The error's first line has the location. The rest quotes the file.
            format!("{}: {}", error.to_string().lines().next().unwrap_or_default(), error.message())
        })?;
        if text.format != FORMAT {
            return Err(format!(
                "has format {}, and this version reads {FORMAT}: use the same version of qwer-q \
                 everywhere",
                text.format
            ));
        }

        if text.descriptors.file != DESCRIPTORS {
            return Err(format!(
                "names the descriptor file {:?} instead of {DESCRIPTORS:?}",
                text.descriptors.file
            ));
        }

        let descriptors = descriptors.ok_or_else(|| {
            format!("{DESCRIPTORS} is missing beside it; both files are committed together")
        })?;
        if hex::encode(Sha256::digest(descriptors)) != text.descriptors.sha256 {
            return Err(format!(
                "{DESCRIPTORS} is not the one that it was written with; both files are committed \
                 together"
            ));
        }
        let files = Files::split(descriptors)
            .ok_or_else(|| format!("{DESCRIPTORS} is not a FileDescriptorSet"))?;

        // Hundreds of queues may have the same files, so they share one descriptor set.
        let mut sets: BTreeMap<Vec<String>, Bytes> = BTreeMap::new();
        let mut contracts = Vec::new();
        for locked in text.contract {
            let names = locked.files.clone();
            let mut contract = files.contract(locked)?;
            contract.descriptor_set = sets.entry(names).or_insert(contract.descriptor_set).clone();
            contracts.push(contract);
        }
        Ok(Lock { contracts: Lock::new(contracts).contracts, ..comments })
    }

    /// Reads everything that the text of a lock keeps in comments.
    fn of_comments(text: &str) -> Lock {
        Lock {
            contracts: Vec::new(),
            members: text.lines().filter_map(member).collect(),
            file_paths: path_lines(text),
            groups: DeclaredGroups::read(text),
            routers: text.lines().filter_map(job).collect(),
            go_imports: text
                .lines()
                .filter_map(|line| parse_output_comment("# import ", line))
                .collect(),
            go_aliases: text.lines().filter_map(output_with_aliases).collect(),
            skipped: text
                .lines()
                .filter_map(|line| parse_output_comment("# skip ", line))
                .collect(),
        }
    }

    /// Reads as much as possible of the previous lock file. A damaged file yields no contracts.
    #[must_use]
    pub fn of_earlier_run(folder: &Path) -> Lock {
        match Lock::read(folder) {
            Ok(lock) => lock.unwrap_or_default(),
            Err(_) => DamagedLock::read(folder).comments,
        }
    }

    /// Writes the lock and descriptor files if they changed, and returns the names of those
    /// written.
    ///
    /// # Errors
    /// Fails if a file cannot be read or written.
    pub fn write(&self, folder: &Path) -> Result<Vec<&'static str>, LockError> {
        let mut written = Vec::new();
        // Write the descriptors first, so that the lock file never refers to missing ones.
        for (name, bytes) in self.files().into_iter().rev() {
            let path = folder.join(name);
            if !read(&path)?.is_some_and(|there| is_same(name, &there, &bytes)) {
                fs::write(&path, bytes).map_err(|error| LockError::Io { path, error })?;
                written.push(name);
            }
        }
        Ok(written)
    }

    /// Compares the files in `folder` with this lock and returns the differences.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn check(&self, folder: &Path) -> Result<Vec<Stale>, LockError> {
        let mut stale = Vec::new();
        for (name, fresh) in self.files() {
            let path = PathBuf::from(name);
            match read(&folder.join(name))? {
                None => stale.push(Stale::Missing(path)),
                Some(there) if is_same(name, &there, &fresh) => {}
                Some(_) if name == DESCRIPTORS => stale.push(Stale::Changed(path, String::new())),
                Some(there) => {
                    let diff = difference(
                        &saved_text::generated(&there),
                        name,
                        &String::from_utf8_lossy(&fresh),
                    );
                    stale.push(Stale::Changed(path, diff));
                }
            }
        }
        Ok(stale)
    }

    /// Both files: name and bytes, the lock first.
    fn files(&self) -> [(&'static str, Vec<u8>); 2] {
        let mut files = Files::default();
        let names: Vec<Vec<String>> =
            self.contracts.iter().map(|contract| files.add(&contract.descriptor_set)).collect();
        let descriptors = files.set.encode_to_vec();
        let text = self.text(&names, &hex::encode(Sha256::digest(&descriptors)));
        [(LOCK, text.into_bytes()), (DESCRIPTORS, descriptors)]
    }

    fn text(&self, files: &[Vec<String>], sha256: &str) -> String {
        let mut text = format!(
            "# {}: the contracts that the generated code was made from.\n# Commit it together \
             with {DESCRIPTORS}; do not edit it.\nformat = {FORMAT}\nruntime = {}\n\n\
             [descriptors]\nfile = {}\nsha256 = {}\n",
            crate::output::MARK,
            quoted(RUNTIME),
            quoted(DESCRIPTORS),
            quoted(sha256),
        );
        for (contract, files) in self.contracts.iter().zip(files) {
            let mut line = |key: &str, value: String| {
                writeln!(text, "{key} = {value}").expect("writing to a String cannot fail")
            };
            line("\n[[contract]]\nqueue", quoted(&contract.queue));
            line("version", contract.version.to_string());
            line("message_type", quoted(&contract.message_type));
            if let Some(reply_type) = &contract.reply_type {
                line("reply_type", quoted(reply_type));
            }

            if let Some(result_type) = &contract.result_type {
                line("result_type", quoted(result_type));
            }

            line("fingerprint", quoted(&hex::encode(contract.fingerprint)));
            let names: String =
                files.iter().map(|name| format!("    {},\n", quoted(name))).collect();
            line("files", format!("[\n{names}]"));
        }

        let groups = self.groups.lines();
        if !groups.is_empty() {
            write!(text, "\n# The declared consumer groups:\n{groups}")
                .expect("writing to a String cannot fail");
        }

        if !self.routers.is_empty() {
            text.push_str("\n# The job types of routers:\n");
        }
        for (queue, service) in &self.routers {
            writeln!(text, "# job {queue} of service {service}")
                .expect("writing to a String cannot fail");
        }

        if !self.go_imports.is_empty() {
            text.push_str("\n# Go packages that are imported instead of generated:\n");
        }
        for (out, package) in &self.go_imports {
            writeln!(text, "# import {package} in {out}").expect("writing to a String cannot fail");
        }
        for out in &self.go_aliases {
            writeln!(text, "# aliases in {out}").expect("writing to a String cannot fail");
        }

        if !self.skipped.is_empty() {
            text.push_str("\n# Contracts that conflict with others, and so have no client:\n");
        }
        for (out, queue) in &self.skipped {
            writeln!(text, "# skip {queue} in {out}").expect("writing to a String cannot fail");
        }

        if !self.file_paths.is_empty() {
            text.push_str("\n# Files that share a name keep their numbers:\n");
        }
        text.extend(self.file_paths.iter().flat_map(|line| [line, "\n"]));
        if !self.members.is_empty() {
            text.push_str("\n# Members keep the names that they had before other queues came:\n");
        }

        for ((out, queue), name) in &self.members {
            writeln!(text, "{} in {out}", members::line(queue, name))
                .expect("writing to a String cannot fail");
        }
        text
    }
}

impl Files {
    /// The files of a descriptor file with their names; `None`: the bytes are something else.
    fn split(bytes: &[u8]) -> Option<Files> {
        let mut files = Files::default();
        for file in RawFiles::decode(bytes).ok()?.file {
            let key = files.free_key(&FileName::decode(file.clone()).ok()?.name);
            files.push(key, file);
        }
        Some(files)
    }

    /// Adds a contract's files and returns their keys in order. Undecodable input adds nothing.
    fn add(&mut self, descriptor_set: &Bytes) -> Vec<String> {
        let set = RawFiles::decode(descriptor_set.clone()).unwrap_or_default();
        set.file.into_iter().map(|file| self.key_of(file)).collect()
    }

    fn key_of(&mut self, file: Bytes) -> String {
        if let Some(at) = self.set.file.iter().position(|known| raw_files::is_same(known, &file)) {
            return self.keys[at].clone();
        }
        let key = self.free_key(&FileName::decode(file.clone()).unwrap_or_default().name);
        self.push(key.clone(), file);
        key
    }

    /// The file's name; two contracts may hold different texts of one file, and the second of them
    /// is `name~2`.
    fn free_key(&self, name: &str) -> String {
        let numbered = (2..).map(|number| format!("{name}~{number}"));
        let mut candidates = std::iter::once(name.to_owned()).chain(numbered);
        candidates.find(|key| !self.keys.contains(key)).expect("there are more numbers than files")
    }

    fn push(&mut self, key: String, file: Bytes) {
        self.keys.push(key);
        self.set.file.push(file);
    }

    fn contract(&self, locked: LockedContract) -> Result<ContractSource, String> {
        let of = |what: String| format!("queue {}: {what}", locked.queue);
        let fingerprint = hex::FromHex::from_hex(&locked.fingerprint)
            .map_err(|_| of("its fingerprint is not 64 hexadecimal digits".to_owned()))?;
        let file = |name: &String| {
            let found = self.keys.iter().position(|key| key == name);
            found
                .map(|at| self.set.file[at].clone())
                .ok_or_else(|| of(format!("{DESCRIPTORS} has no file {name:?}")))
        };
        let set = RawFiles { file: locked.files.iter().map(file).collect::<Result<_, _>>()? };
        Ok(ContractSource {
            queue: locked.queue,
            version: locked.version,
            message_type: locked.message_type,
            reply_type: locked.reply_type,
            result_type: locked.result_type,
            fingerprint,
            descriptor_set: set.encode_to_vec().into(),
        })
    }
}

/// The bytes of a file; `None`: it is not there.
fn read(path: &Path) -> Result<Option<Vec<u8>>, LockError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(LockError::Io { path: path.to_owned(), error }),
    }
}

/// Returns the comments that record file paths.
fn path_lines(text: &str) -> BTreeSet<String> {
    text.lines().filter(|line| line.starts_with("# file ")).map(str::to_owned).collect()
}

/// Parses a member name comment into its output, queue and name.
fn member(line: &str) -> Option<((String, String), String)> {
    let (of, name) = members::parse(line)?;
    let (queue, out) = of.split_once(" in ")?;
    Some(((out.to_owned(), queue.to_owned()), name.to_owned()))
}

/// Returns whether a file is up to date. The lock file is compared as normalized text.
fn is_same(name: &str, there: &[u8], fresh: &[u8]) -> bool {
    there == fresh || name == LOCK && saved_text::generated(there).as_bytes() == fresh
}

/// A TOML string.
fn quoted(text: &str) -> String {
    toml::Value::from(text).to_string()
}

/// Parses the comment that records a job type into (queue, service).
fn job(line: &str) -> Option<(String, String)> {
    let (queue, service) = line.trim().strip_prefix("# job ")?.split_once(" of service ")?;
    Some((queue.to_owned(), service.to_owned()))
}

/// Parses the comment that names a Go output with aliases.
fn output_with_aliases(line: &str) -> Option<String> {
    Some(line.strip_prefix("# aliases in ")?.trim_end().to_owned())
}

/// Parses a comment of the form `PREFIX NAME in OUTPUT` into (output, name).
fn parse_output_comment(prefix: &str, line: &str) -> Option<(String, String)> {
    let (name, rest) = line.strip_prefix(prefix)?.split_once(' ')?;
    Some((rest.strip_prefix("in ")?.trim_end().to_owned(), name.to_owned()))
}

#[cfg(test)]
mod tests;
