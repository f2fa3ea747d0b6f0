//! Assigns output paths to .proto files, and keeps them stable between runs.
//!
//! Files of different packages may share a name, such as `events.proto`. One gets the path `events`
//! and the next `events_2`. Programs import these paths, so a new file must not take an existing
//! one. See [`crate::members`] for the same rule about queues.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use prost::{Message, bytes::Bytes};
use prost_types::FileDescriptorProto;
use qwerq_proto::printable;

use crate::contract::Request;
use crate::descriptor::raw_files::RawFiles;

/// Identifies a .proto file across contracts. It decodes from a FileDescriptorProto.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Message)]
pub(crate) struct FileKey {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(string, tag = "2")]
    pub(crate) package: String,
}

impl FileKey {
    pub(crate) fn of(file: &FileDescriptorProto) -> FileKey {
        FileKey { name: file.name().to_owned(), package: file.package().to_owned() }
    }

    fn path(&self, number: u32) -> String {
        let stem = self.name.strip_suffix(".proto").unwrap_or(&self.name);
        if number == 1 { stem.to_owned() } else { format!("{stem}_{number}") }
    }
}

/// The output paths of files, stored as each file's number among those of the same name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FilePaths(BTreeMap<FileKey, u32>);

impl FilePaths {
    /// Returns the paths of the request's files. Files that have a path in `self` keep it.
    #[must_use]
    pub fn for_request(&self, request: &Request) -> FilePaths {
        self.for_files(files(request).map(|(key, _)| key).collect())
    }

    /// Adds the paths of the files that only `other` has.
    #[must_use]
    pub fn or(self, mut other: FilePaths) -> FilePaths {
        other.0.extend(self.0);
        other
    }

    pub(crate) fn for_files(&self, keys: BTreeSet<FileKey>) -> FilePaths {
        let (known, new): (Vec<_>, Vec<_>) =
            keys.into_iter().partition(|key| self.0.contains_key(key));
        let mut paths = BTreeMap::new();
        let mut taken = HashSet::new();
        for key in known.into_iter().chain(new) {
            let mut numbers = self.0.get(&key).copied().into_iter().chain(1..);
            // Paths must be unique on case-insensitive file systems too.
            let number = numbers.find(|number| taken.insert(key.path(*number).to_lowercase()));
            paths.insert(key, number.expect("there are more numbers than files"));
        }
        FilePaths(paths)
    }

    /// Returns a file's path without an extension.
    pub(crate) fn path(&self, key: &FileKey) -> String {
        key.path(self.0.get(key).copied().unwrap_or(1))
    }

    /// Returns one comment line for each file whose name needed a number.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let plain = |key: &FileKey| key.path(1).to_lowercase();
        let shared: HashSet<String> =
            self.0.iter().filter(|(_, number)| **number > 1).map(|(key, _)| plain(key)).collect();
        let line = |(FileKey { name, package }, number): (&FileKey, &u32)| {
            printable::line(&format!("# file {number} of package .{package} is {name}")).to_string()
        };
        self.0.iter().filter(|(key, _)| shared.contains(&plain(key))).map(line).collect()
    }

    /// Parses the result of [`FilePaths::lines`], and ignores other lines.
    pub fn parse<'a>(lines: impl Iterator<Item = &'a str>) -> FilePaths {
        let entry = |line: &str| {
            let (number, rest) = line.strip_prefix("# file ")?.split_once(" of package .")?;
            let (package, name) = rest.split_once(" is ")?;
            let key = FileKey { name: name.to_owned(), package: package.to_owned() };
            Some((key, number.parse().ok()?))
        };
        FilePaths(lines.filter_map(entry).collect())
    }
}

/// Returns the readable files of all descriptor sets of a request. A file may occur several times.
pub(crate) fn files(request: &Request) -> impl Iterator<Item = (FileKey, Bytes)> {
    let contracts = request.contracts.iter().map(|contract| &contract.descriptor_set);
    let mut seen = HashSet::new();
    contracts
        .chain(request.types.iter().map(|types| &types.descriptor_set))
        .filter(move |set| seen.insert((set.as_ptr(), set.len())))
        .flat_map(|set| RawFiles::decode(set.clone()).unwrap_or_default().file)
        .filter_map(|raw| Some((FileKey::decode(raw.clone()).ok()?, raw)))
}
