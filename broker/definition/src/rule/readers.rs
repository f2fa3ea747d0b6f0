//! Finds the clients that a new version of a contract breaks. Each reading client is checked
//! against the version that it was generated from, and against the fields that it declares.

use std::collections::{BTreeSet, HashMap, HashSet};

use qwerq_contracts::compatibility::{Reader, Verdict, is_advisory, is_break};
use qwerq_proto::wire::SchemaClient;
use qwerq_proto::{ONEOF_MEMBER_RULE, wire};

use super::{Protected, is_service};
use crate::{Change, Usage};

/// Maximum number of items that one message lists by name.
const NAMED_MAX: usize = 20;

/// The limit for all findings together, because the reply must fit into a frame. Each finding still
/// names one client.
const NAMED_IN_ALL_MAX: usize = 2_000;

/// At most this many of the clients' versions are compared. Clients of other versions are checked
/// against the active one.
const VERSIONS_MAX: usize = 20;

/// The name and the version of a client.
type Build<'a> = (&'a str, &'a str);

/// The clients of a queue that read its messages or replies.
pub(super) struct ReadingClients(Vec<(SchemaClient, Reader)>);

impl ReadingClients {
    /// Selects the readers that the new contract of `change` meets.
    pub(super) fn of(change: &Change, usage: &Usage, protected: Protected) -> ReadingClients {
        let mut clients = usage.own.clients.clone();
        if protected == Protected::KnownClients {
            for client in usage.copies.iter().flat_map(|copy| &copy.clients) {
                let known = usage.own.versions.by_fingerprint(&client.contract);
                clients.push(SchemaClient {
                    version: known.map_or(0, |it| it.version),
                    ..client.clone()
                });
            }
        }
        clients.retain(|client| !has_candidate(change, client));
        let mut versions: Vec<u32> =
            clients.iter().map(|client| client.version).filter(|version| *version != 0).collect();
        versions.sort_unstable_by(|a, b| b.cmp(a));
        versions.dedup();
        versions.truncate(VERSIONS_MAX);

        // A publisher may wait for the result of its message.
        let has_result =
            change.before.compiled().is_some_and(|active| active.result_type().is_some());
        let mut readers = Vec::new();
        for client in clients {
            let is_reader = reads(change, &client) || has_result && client.role == "publish";
            let version = if versions.contains(&client.version) {
                client.version
            } else {
                change.before.version()
            };
            // The candidate cannot break a client that was generated from it.
            if !is_reader || !is_service(&client) || version == change.after.version() {
                continue;
            }
            let reader = Reader {
                version,
                replies: matches!(client.role.as_str(), "call" | "publish"),
                fields: client.reads.as_ref().map(|reads| reads.fields.clone()),
                filter: change.after.filter_of(&client.group).to_owned(),
                may_use_json: client.contract.is_empty(),
            };
            readers.push((client, reader));
        }
        ReadingClients(readers)
    }

    /// Returns the distinct readers that a verdict must cover.
    pub(super) fn wanted(&self) -> Vec<Reader> {
        let mut wanted: Vec<Reader> = self.0.iter().map(|(_, reader)| reader.clone()).collect();
        wanted.sort_unstable();
        wanted.dedup();
        wanted
    }

    /// Returns the distinct client names, sorted.
    pub(super) fn names(&self) -> Vec<String> {
        let mut names: Vec<String> = self.0.iter().map(|(client, _)| name_of(client)).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Adds to each finding the clients that it breaks and those that it leaves alone. Adds the
    /// findings that only a client's version shows. Returns all clients that break.
    pub(super) fn check(
        &self,
        verdict: &Verdict,
        breaks_of: impl Fn(&Reader) -> Vec<wire::SchemaFinding>,
        findings: &mut Vec<wire::SchemaFinding>,
        now_ms: u64,
    ) -> BTreeSet<Build<'_>> {
        let is_refused = findings.iter().any(is_break);
        let mut places = HashMap::new();
        for (place, finding) in findings.iter().enumerate() {
            places.entry(finding_key(finding)).or_insert(place);
        }

        // Clients that read the same fields of the same version are one kind, and are checked once.
        let kinds = self.wanted();
        let mut clients = Vec::new();
        for (_, reader) in &self.0 {
            clients
                .push(kinds.binary_search(reader).expect("the kinds are those of these readers"));
        }

        // For each finding: the kinds that it breaks, sorted.
        let mut hit: Vec<Vec<usize>> = vec![Vec::new(); findings.len()];
        let mut broken_kinds = BTreeSet::new();
        // For each path: the kinds for which it changes, sorted. Another finding or a harm may be
        // about them, so they do not count as unaffected.
        let mut read_by: HashMap<&str, Vec<usize>> = HashMap::new();
        for (kind, reader) in kinds.iter().enumerate() {
            for path in verdict.paths_read(reader) {
                read_by.entry(path).or_default().push(kind);
            }
            let breaks = breaks_of(reader);
            if !breaks.iter().all(is_advisory) {
                broken_kinds.insert(kind);
            }
            for mut broken in breaks.into_iter().chain(verdict.unknown_members(reader)) {
                let place = *places.entry(finding_key(&broken)).or_insert_with(|| {
                    // A finding that only this client's version shows does not make the queue's
                    // rule refuse the version.
                    if !is_refused {
                        broken.breaks_new_readers = false;
                        broken.breaks_old_readers = false;
                    }
                    findings.push(broken);
                    hit.push(Vec::new());
                    findings.len() - 1
                });
                if hit[place].last() != Some(&kind) {
                    hit[place].push(kind);
                }
            }
        }

        let named_max = (NAMED_IN_ALL_MAX / findings.len().max(1)).clamp(1, NAMED_MAX);
        let mut sides: HashMap<_, ListedClients> = HashMap::new();
        for (finding, hit) in findings.iter_mut().zip(&hit) {
            if hit.is_empty() && !is_break(finding) {
                continue;
            }
            let reading = read_by.get(finding.path.as_str()).map_or(&[][..], Vec::as_slice);
            let sides = sides
                .entry((hit.as_slice(), reading))
                .or_insert_with(|| self.sides(&clients, hit, reading, named_max));
            let client = |at: &usize, breaks| on_wire(&self.0[*at].0, finding, breaks, now_ms);
            let broken = sides.broken.iter().map(|at| client(at, true));
            let named = broken.chain(sides.spared.iter().map(|at| client(at, false))).collect();
            finding.further_clients = sides.further;
            finding.clients = named;
        }

        findings.sort_by_key(|finding| !is_break(finding));
        let broken = self.0.iter().zip(&clients).filter(|(_, kind)| broken_kinds.contains(*kind));
        broken.map(|((client, _), _)| build_of(client)).collect()
    }

    /// Lists the clients whose kind is in `hit`, and those whose kind is in neither `hit` nor
    /// `reading`. `clients` has the kind of each client.
    fn sides(
        &self,
        clients: &[usize],
        hit: &[usize],
        reading: &[usize],
        named_max: usize,
    ) -> ListedClients {
        let of_kinds = |kinds: &[usize]| -> Vec<usize> {
            (0..clients.len()).filter(|at| kinds.binary_search(&clients[*at]).is_ok()).collect()
        };
        let mut broken = of_kinds(hit);
        let name = |at: &usize| self.0[*at].0.client.as_str();
        let names: HashSet<&str> = broken.iter().chain(&of_kinds(reading)).map(name).collect();
        let spared =
            (0..clients.len()).filter(|at| !names.contains(name(at))).take(named_max).collect();
        let further = u32::try_from(broken.len().saturating_sub(named_max)).unwrap_or(u32::MAX);
        broken.truncate(named_max);
        ListedClients { broken, further, spared }
    }
}

/// Identifies a finding across the versions that show it.
fn finding_key(finding: &wire::SchemaFinding) -> (String, String, String) {
    (finding.rule.clone(), finding.path.clone(), finding.after.clone())
}

/// The clients that a finding names, by their indexes.
struct ListedClients {
    broken: Vec<usize>,
    /// The number of broken clients that are not listed.
    further: u32,
    spared: Vec<usize>,
}

/// Describes the clients that the breaks among `findings` affect: readers and writers of an old
/// version. It omits the consumers whose declared version or fields are not `broken`, and omits
/// writers if only known clients are protected.
pub(super) fn clients_hit(
    change: &Change,
    usage: &Usage,
    protected: Protected,
    findings: &[wire::SchemaFinding],
    broken: &BTreeSet<Build<'_>>,
) -> Vec<String> {
    let hits_readers = findings.iter().any(|finding| finding.breaks_old_readers);
    let hits_writers = protected != Protected::KnownClients
        && findings.iter().any(|finding| finding.breaks_new_readers);
    let mut hit = Vec::new();
    for client in usage.own.clients.iter().filter(|client| !has_candidate(change, client)) {
        let is_declared = client.reads.is_some() || client.version != 0;
        let is_spared = is_declared && !broken.contains(&build_of(client));
        let is_hit_reader =
            hits_readers && reads(change, client) && is_service(client) && !is_spared;
        if is_hit_reader || hits_writers && writes(change, client) {
            hit.push(client);
        }
    }
    let mut named: Vec<String> =
        hit.iter().take(NAMED_MAX).map(|client| in_words(client, usage.now_ms)).collect();
    if hit.len() > NAMED_MAX {
        named.push(format!("{} more", hit.len() - NAMED_MAX));
    }
    named
}

/// A client may be deployed before the contract that it was generated from.
fn has_candidate(change: &Change, client: &SchemaClient) -> bool {
    change.after.compiled().is_some_and(|new| client.contract == new.fingerprint()[..])
}

fn takes_calls(change: &Change) -> bool {
    change.before.compiled().is_some_and(|active| active.reply_type().is_some())
}

/// Whether a client decodes messages or replies.
fn reads(change: &Change, client: &SchemaClient) -> bool {
    client.role != "publish" && (client.role != "call" || takes_calls(change))
}

/// Whether a client encodes messages or replies.
fn writes(change: &Change, client: &SchemaClient) -> bool {
    client.role != "consume" && (client.role != "serve" || takes_calls(change))
}

fn build_of(client: &SchemaClient) -> Build<'_> {
    (&client.client, &client.client_version)
}

fn name_of(client: &SchemaClient) -> String {
    match build_of(client) {
        (name, "") => name.to_owned(),
        (name, version) => format!("{name} {version}"),
    }
}

/// Returns a text such as `billing (consumes for mail, version 2, connected)`.
fn in_words(client: &SchemaClient, now_ms: u64) -> String {
    let role = match (client.role.as_str(), client.group.as_str()) {
        ("publish", _) => "publishes".to_owned(),
        ("consume", "") => "consumes".to_owned(),
        ("consume", group) => format!("consumes for {group}"),
        ("call", _) => "calls".to_owned(),
        _ => "serves calls".to_owned(),
    };
    let version = match client.version {
        0 => "no known version".to_owned(),
        version => format!("version {version}"),
    };
    let seen = if client.connected {
        "connected".to_owned()
    } else {
        format!("last seen {} s ago", now_ms.saturating_sub(client.last_seen_ms) / 1_000)
    };
    format!("{} ({role}, {version}, {seen})", client.client)
}

fn on_wire(
    client: &SchemaClient,
    finding: &wire::SchemaFinding,
    breaks: bool,
    now_ms: u64,
) -> wire::FindingClient {
    // A changed type or enum value is read through some field, so in that case the finding itself
    // names the change.
    let is_field = finding.rule.starts_with("field-")
        || finding.rule.starts_with("oneof-") && finding.rule != ONEOF_MEMBER_RULE;
    let field = finding.path.rsplit('.').next().unwrap_or_default();
    wire::FindingClient {
        client: client.client.clone(),
        client_version: client.client_version.clone(),
        role: client.role.clone(),
        group: client.group.clone(),
        tokens: client.tokens.clone(),
        breaks,
        reads: if breaks && is_field { field.to_owned() } else { String::new() },
        connected: client.connected,
        unseen_ms: if client.connected { 0 } else { now_ms.saturating_sub(client.last_seen_ms) },
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use protox::prost_reflect::prost_types::FileDescriptorProto;
    use qwerq_contracts::compatibility::Candidate;
    use qwerq_core::QueueOptions;
    use qwerq_proto::MAX_FRAME_BYTES;

    use super::*;

    const FIELDS: usize = 500;
    const CLIENTS: usize = 10_000;

    fn version(version: u32, kind: &str) -> Candidate {
        let fields: String =
            (1..=FIELDS).map(|number| format!("  {kind} f{number} = {number};\n")).collect();
        let text = format!("syntax = \"proto3\";\nmessage M {{\n{fields}}}\n");
        let file: FileDescriptorProto =
            protox::file::File::from_source("m.proto", &text).expect("it parses").into();
        Candidate {
            version,
            message_type: "M".to_owned(),
            reply_type: None,
            result_type: None,
            files: vec![file.encode_to_vec().into()],
        }
    }

    /// Every second client reads only `f1`.
    fn client(number: usize) -> (SchemaClient, Reader) {
        let fields = number.is_multiple_of(2).then(|| vec!["f1".to_owned()]);
        let client = SchemaClient {
            client: format!("{number:0200}"),
            client_version: "1.4".to_owned(),
            role: "consume".to_owned(),
            group: "g".repeat(200),
            version: 1,
            connected: true,
            ..SchemaClient::default()
        };
        (client, Reader { version: 1, fields, ..Reader::default() })
    }

    #[test]
    fn reply_about_many_broken_clients_fits_a_frame_and_counts_them_all() {
        let rule = QueueOptions::for_new_queues().compatibility;
        let readers = ReadingClients((0..CLIENTS).map(client).collect());
        let verdict =
            Verdict::check(&version(0, "string"), &[version(1, "int32")], &readers.wanted())
                .expect("they can be compared");
        let mut findings = verdict.findings(&[1], rule);
        let breaks = |reader: &Reader| verdict.breaks(reader, rule);
        let broken = readers.check(&verdict, breaks, &mut findings, 0);
        assert_eq!((broken.len(), findings.len()), (CLIENTS, FIELDS));
        for finding in &findings {
            let hit = if finding.path == "M.f1" { CLIENTS } else { CLIENTS / 2 };
            let named = finding.clients.iter().filter(|client| client.breaks).count();
            assert_eq!(named + finding.further_clients as usize, hit, "{}", finding.path);
            assert!(
                named > 0 && (finding.clients.len() > named) == (hit < CLIENTS),
                "{}",
                finding.path
            );
        }

        let answer = wire::SchemaResponse { findings, ..wire::SchemaResponse::default() };
        assert!(
            answer.encoded_len() < MAX_FRAME_BYTES as usize / 2,
            "{} bytes",
            answer.encoded_len()
        );
    }
}
