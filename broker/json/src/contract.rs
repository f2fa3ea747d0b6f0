//! Versions of a contract, the differences between two, and the clients that use them.

use std::collections::{BTreeSet, HashMap};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use qwerq_contracts::bundled;
use qwerq_proto::wire;
use qwerq_text::timestamp::format_ms;
use serde::Serialize;
use similar::TextDiff;
use utoipa::ToSchema;

use crate::SchemaChange;
use crate::non_empty;

/// One version of a queue's contract.
#[derive(Debug, Serialize, ToSchema)]
pub struct SchemaVersion {
    /// The name of the queue.
    pub queue: String,
    /// The version number, starting at 1.
    pub version: u32,
    /// Full name of the message type.
    #[schema(example = "shop.v1.Order")]
    pub message_type: String,
    /// Full name of the reply type, if the queue accepts calls.
    pub reply_type: Option<String>,
    /// Full name of the result type that acks carry.
    pub result_type: Option<String>,
    /// Full name of the service whose router has this queue as a job type.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub router: Option<String>,
    /// SHA-256 of the content, in hexadecimal.
    pub fingerprint: String,
    /// When it was registered.
    #[schema(format = DateTime)]
    pub registered_at: String,
    /// Who registered it.
    pub registered_by: String,
    /// The name of the token that registered it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The owner of the queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Whether the broker validates against this version when a publisher declares none.
    pub active: bool,
    /// Whether the version is retired. The broker refuses publishers of a retired version.
    pub retired: bool,
    /// Its stored messages, if they were counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stored: Option<StoredCount>,
}

/// The stored messages of one contract version.
#[derive(Debug, Clone, Copy, Serialize, ToSchema)]
pub struct StoredCount {
    /// The messages in the queue, including those in flight. For a stream, all that it retains.
    pub waiting: u64,
    /// The messages that are not due yet.
    pub delayed: u64,
    /// The dead letters.
    pub dead: u64,
    /// Whether the backlog was too large to count, so that the numbers are lower bounds.
    pub incomplete: bool,
}

impl StoredCount {
    /// Selects one version from the counts of its queue.
    #[must_use]
    pub fn new(counts: &wire::SchemaCounts, version: u32) -> StoredCount {
        let found = counts.versions.iter().find(|count| count.version == version);
        let wire::SchemaCount { waiting, delayed, dead, .. } = found.copied().unwrap_or_default();
        StoredCount { waiting, delayed, dead, incomplete: counts.incomplete }
    }

    /// Formats the three numbers for a table. A `+` marks a lower bound.
    #[must_use]
    pub fn cells(self) -> [String; 3] {
        let mark = if self.incomplete { "+" } else { "" };
        [self.waiting, self.delayed, self.dead].map(|number| format!("{number}{mark}"))
    }
}

impl SchemaVersion {
    /// Converts a version, and adds its stored messages if its queue was counted.
    #[must_use]
    pub fn with_counts(
        version: wire::SchemaVersion,
        counts: Option<&wire::SchemaCounts>,
    ) -> SchemaVersion {
        let stored = counts.map(|counts| StoredCount::new(counts, version.version));
        SchemaVersion { stored, ..version.into() }
    }
}

impl From<wire::SchemaVersion> for SchemaVersion {
    fn from(version: wire::SchemaVersion) -> SchemaVersion {
        SchemaVersion {
            queue: version.queue,
            version: version.version,
            message_type: version.message_type,
            reply_type: non_empty(version.reply_type),
            result_type: non_empty(version.result_type),
            router: non_empty(version.router),
            fingerprint: hex::encode(&version.fingerprint),
            registered_at: format_ms(version.registered_at_ms),
            registered_by: version.registered_by,
            token: non_empty(version.token),
            owner: non_empty(version.owner),
            active: version.active,
            retired: version.retired,
            stored: None,
        }
    }
}

/// A version with its files.
#[derive(Debug, Serialize, ToSchema)]
pub struct Schema {
    /// The version.
    #[serde(flatten)]
    pub version: SchemaVersion,
    /// A google.protobuf.FileDescriptorSet with all imports, in base64.
    pub descriptor_set_base64: String,
    /// The .proto files. A contract that was registered as descriptors has none.
    pub sources: Vec<Source>,
}

impl Schema {
    /// Combines a version with its files. `descriptor_set` is in its wire encoding.
    #[must_use]
    pub fn new(
        version: wire::SchemaVersion,
        descriptor_set: &[u8],
        sources: Vec<wire::SourceFile>,
    ) -> Schema {
        let sources =
            sources.into_iter().map(|file| Source { path: file.path, text: file.text }).collect();
        Schema {
            version: version.into(),
            descriptor_set_base64: BASE64.encode(descriptor_set),
            sources,
        }
    }
}

/// A .proto source file.
#[derive(Debug, Serialize, ToSchema)]
pub struct Source {
    /// The name of the file.
    pub path: String,
    /// Its content.
    pub text: String,
}

/// The differences between two versions.
#[derive(Debug, Serialize, ToSchema)]
pub struct SchemaDiff {
    /// The name of the queue.
    pub queue: String,
    /// The earlier version.
    pub from: u32,
    /// The later version.
    pub to: u32,
    /// The changes that break readers at some level.
    pub changes: Vec<SchemaChange>,
    /// Diffs of the source files, if the versions have any.
    pub texts: Vec<TextChange>,
}

/// The diff of one file.
#[derive(Debug, Serialize, ToSchema)]
pub struct TextChange {
    /// The name of the file.
    pub path: String,
    /// A unified diff, as printed by `diff -u`.
    pub diff: String,
}

impl TextChange {
    /// Returns a diff for each file that differs between two versions, sorted by name. `heads`
    /// returns the two header lines for a file name.
    pub fn between(
        from: &[wire::SourceFile],
        to: &[wire::SourceFile],
        heads: &dyn Fn(&str) -> [String; 2],
    ) -> Vec<TextChange> {
        fn text<'a>(files: &'a [wire::SourceFile], path: &str) -> &'a str {
            files.iter().find(|file| file.path == path).map_or("", |file| &file.text)
        }
        let paths: BTreeSet<&str> = from
            .iter()
            .chain(to)
            .filter(|file| bundled::is_shown(file))
            .map(|file| file.path.as_str())
            .collect();
        let change = |path: &str| {
            let [old_head, new_head] = heads(path);
            let diff = TextDiff::from_lines(text(from, path), text(to, path))
                .unified_diff()
                .header(&old_head, &new_head)
                .to_string();
            TextChange { path: path.to_owned(), diff }
        };
        paths.into_iter().filter(|path| text(from, path) != text(to, path)).map(change).collect()
    }

    /// Like [`TextChange::between`], with the file name in both header lines so that `patch` can
    /// apply the diff.
    #[must_use]
    pub fn all(from: &[wire::SourceFile], to: &[wire::SourceFile]) -> Vec<TextChange> {
        TextChange::between(from, to, &|path| [path.to_owned(), path.to_owned()])
    }
}

/// A client that uses a contract.
#[derive(Debug, Serialize, ToSchema)]
pub struct SchemaClient {
    /// The queue.
    pub queue: String,
    /// The name of the client.
    pub client: String,
    /// The application that the client belongs to, if its name is that of a launcher such as `next`,
    /// or of one of several programs.
    pub application: Option<String>,
    /// The names of the tokens that it has used. Only admins see them.
    pub tokens: Option<Vec<String>>,
    /// The version that the client reports.
    pub client_version: Option<String>,
    /// `publish`, `consume`, ...
    pub role: String,
    /// The consumer group.
    pub group: Option<String>,
    /// The version that the client was generated from, if it declares a known one.
    pub version: Option<u32>,
    /// The queue's active version, if it has a contract.
    pub active_version: Option<u32>,
    /// The fingerprint that it declares, in hexadecimal.
    pub contract: Option<String>,
    /// The fields that the client reads, or null if it reads all of them.
    pub reads: Option<Vec<String>>,
    /// Whether the client is currently connected.
    pub connected: bool,
    /// When it was last connected.
    #[schema(format = DateTime)]
    pub last_seen: String,
}

impl SchemaClient {
    /// Converts the entries of CLIENT_LIST, and merges those that differ only in their token. A
    /// script thus finds the same clients whether or not its own token is an admin's.
    #[must_use]
    pub fn merged(entries: Vec<wire::ClientUse>) -> Vec<SchemaClient> {
        let groups = grouped(entries, |entry| entry.token.clear());
        groups.into_iter().filter_map(SchemaClient::of_tokens).collect()
    }

    /// Keeps one entry for the builds of a client that differ only in their version: a connected
    /// one, or else the most recent.
    #[must_use]
    pub fn latest_builds(entries: Vec<wire::ClientUse>) -> Vec<wire::ClientUse> {
        let groups =
            grouped(entries, |entry| entry.client.get_or_insert_default().client_version.clear());
        groups.into_iter().filter_map(latest).collect()
    }

    /// Describes one client, given an entry for each of its tokens.
    fn of_tokens(entries: Vec<wire::ClientUse>) -> Option<SchemaClient> {
        let tokens: Vec<String> =
            entries.iter().filter_map(|entry| non_empty(entry.token.clone())).collect();
        let tokens = Some(tokens).filter(|tokens| !tokens.is_empty());
        Some(SchemaClient { tokens, ..SchemaClient::from(latest(entries)?) })
    }
}

/// Groups the entries that differ only in when they were seen, and in the fields that `ignore`
/// clears. The groups are in the order of their first entries.
fn grouped(
    entries: Vec<wire::ClientUse>,
    ignore: impl Fn(&mut wire::ClientUse),
) -> Vec<Vec<wire::ClientUse>> {
    let mut groups: Vec<Vec<wire::ClientUse>> = Vec::new();
    let mut positions = HashMap::new();
    for entry in entries {
        let mut key = entry.clone();
        ignore(&mut key);
        key.client = key.client.map(|client| wire::SchemaClient {
            connected: false,
            stopped: false,
            last_seen_ms: 0,
            ..client
        });

        let position = *positions.entry(key).or_insert(groups.len());
        match groups.get_mut(position) {
            Some(group) => group.push(entry),
            None => groups.push(vec![entry]),
        }
    }
    groups
}

/// Returns a connected entry, or else the most recently seen.
fn latest(entries: Vec<wire::ClientUse>) -> Option<wire::ClientUse> {
    entries.into_iter().max_by_key(|entry| {
        entry.client.as_ref().map(|client| (client.connected, client.last_seen_ms))
    })
}

impl From<wire::ClientUse> for SchemaClient {
    fn from(entry: wire::ClientUse) -> SchemaClient {
        let client = entry.client.unwrap_or_default();
        SchemaClient {
            queue: entry.queue,
            client: client.client,
            application: non_empty(entry.application),
            tokens: non_empty(entry.token).map(|token| vec![token]),
            active_version: Some(entry.active_version).filter(|version| *version > 0),
            client_version: non_empty(client.client_version),
            role: client.role,
            group: non_empty(client.group),
            version: Some(client.version).filter(|version| *version > 0),
            contract: non_empty(hex::encode(&client.contract)),
            reads: client.reads.map(|reads| reads.fields),
            connected: client.connected,
            last_seen: format_ms(client.last_seen_ms),
        }
    }
}
