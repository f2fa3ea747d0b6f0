//! Finds the clients that a new version of a contract breaks. Each reading client is checked
//! against the version that it was generated from, and against the fields that it declares.

use std::collections::{BTreeSet, HashMap, HashSet};

use qwerq_contracts::Fingerprint;
use qwerq_contracts::compatibility::{Reader, Verdict, is_advisory, is_break};
use qwerq_core::{Millis, Queue};
use qwerq_proto::{ONEOF_MEMBER_RULE, wire};

use super::compatibility::Checked;
use crate::shard::Protected;
use crate::shard::admin::Planner;
use crate::shard::clients::seen::{ClientName, Role, SeenClient};
use crate::shard::lookup::{copies_of, version_with};

/// Maximum number of items that one message lists by name.
const NAMED_MAX: usize = 20;

/// The limit for all findings together, because the reply must fit into a frame. Each finding still
/// names one client.
const NAMED_IN_ALL_MAX: usize = 2_000;

/// At most this many of the clients' versions are compared. Clients of other versions are checked
/// against the active one.
const VERSIONS_MAX: usize = 20;

/// The clients of a queue that read its messages or replies.
pub(in crate::shard) struct ReadingClients(Vec<(SeenClient, Reader)>);

impl ReadingClients {
    /// Selects the readers among a queue's `clients`. `fingerprint` is the candidate's, and `known`
    /// is its version if it is registered already.
    pub(super) fn of(
        queue: &Queue,
        mut clients: Vec<SeenClient>,
        known: Option<u32>,
        fingerprint: &Fingerprint,
    ) -> ReadingClients {
        let Some(active) = queue.schemas().active() else { return ReadingClients(Vec::new()) };
        // A client may be deployed before the contract that it was generated from.
        clients.retain(|seen| seen.what.contract.as_ref() != Some(fingerprint));

        let mut versions: Vec<u32> =
            clients.iter().map(|seen| seen.version).filter(|version| *version != 0).collect();
        versions.sort_unstable_by(|a, b| b.cmp(a));
        versions.dedup();
        versions.truncate(VERSIONS_MAX);
        let has_reply = active.reply_type.is_some();
        let mut readers = Vec::new();
        for seen in clients {
            // A publisher may wait for the result of its message.
            let reads_results = active.result_type.is_some() && seen.what.role == Role::Publish;
            let reads = seen.what.role.reads(has_reply) || reads_results;
            let version =
                if versions.contains(&seen.version) { seen.version } else { active.version };
            // The candidate cannot break a client that was generated from it.
            if !reads || !seen.is_service() || Some(version) == known {
                continue;
            }

            let reader = Reader {
                version,
                replies: matches!(seen.what.role, Role::Call | Role::Publish),
                fields: seen.what.reads.as_ref().map(|fields| fields.to_vec()),
                filter: filter_for(queue, &seen.what.role).unwrap_or_default().to_owned(),
                may_use_json: seen.what.contract.is_none(),
            };
            readers.push((seen, reader));
        }
        ReadingClients(readers)
    }
}

impl Planner<'_> {
    /// Returns the clients of a queue and of its copies, all with the queue's version numbers.
    pub(super) fn clients_with_copies(&self, queue: &Queue, now: Millis) -> Vec<SeenClient> {
        let mut clients = self.view.clients_of(queue, now);
        for copy in copies_of(self.view.state, queue) {
            for seen in self.view.clients_of(copy, now) {
                let declared = seen.what.contract.as_ref();
                let record =
                    declared.and_then(|it| version_with(&self.view.deps.registry, queue, it));
                clients.push(SeenClient { version: record.map_or(0, |it| it.version), ..seen });
            }
        }
        clients
    }

    /// Like [`Self::clients_with_copies`], without the stopped clients that will not return.
    pub(super) fn current_clients(&self, queue: &Queue, now: Millis) -> Vec<SeenClient> {
        let mut clients = self.clients_with_copies(queue, now);
        remove_replaced_builds(&mut clients);
        clients.retain(SeenClient::is_service);
        clients
    }

    /// Lists the clients that the breaking changes affect: readers and writers of an old version.
    /// Omits consumers whose declared fields are not broken, and omits writers if only known
    /// clients are protected.
    pub(in crate::shard::admin) fn clients_hit(
        &self,
        queue: &Queue,
        fingerprint: &Fingerprint,
        checked: &Checked,
        protected: Protected,
        now: Millis,
    ) -> Option<String> {
        let readers = checked.findings.iter().any(|finding| finding.breaks_old_readers);
        let writers = protected != Protected::KnownClients
            && checked.findings.iter().any(|finding| finding.breaks_new_readers);
        let has_reply = queue.schemas().active().is_some_and(|active| active.reply_type.is_some());
        let mut hit = Vec::new();
        for seen in self.view.clients_of(queue, now) {
            let is_spared = seen.what.reads.is_some() && !checked.broken.contains(&seen.client);
            let reads =
                readers && seen.what.role.reads(has_reply) && seen.is_service() && !is_spared;
            let writes = writers && seen.what.role.writes(has_reply);
            if (reads || writes) && seen.what.contract.as_ref() != Some(fingerprint) {
                hit.push(seen);
            }
        }
        let mut named: Vec<String> =
            hit.iter().take(NAMED_MAX).map(|seen| seen.in_words(now)).collect();
        if hit.len() > NAMED_MAX {
            named.push(format!("{} more", hit.len() - NAMED_MAX));
        }
        (!named.is_empty()).then(|| named.join(", "))
    }
}

impl ReadingClients {
    /// Returns the distinct readers that a verdict must cover.
    pub(in crate::shard) fn wanted(&self) -> Vec<Reader> {
        let mut wanted: Vec<Reader> = self.0.iter().map(|(_, reader)| reader.clone()).collect();
        wanted.sort_unstable();
        wanted.dedup();
        wanted
    }

    /// Returns the distinct client names, sorted.
    pub(in crate::shard) fn names(&self) -> Vec<String> {
        let mut names: Vec<String> = self.0.iter().map(|(seen, _)| name_of(seen)).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Adds to each finding the clients that it breaks and those that it does not. Adds the
    /// findings that only a client's version shows. Returns all clients that break.
    pub(in crate::shard) fn check(
        &self,
        verdict: &Verdict,
        breaks_of: impl Fn(&Reader) -> Vec<wire::SchemaFinding>,
        findings: &mut Vec<wire::SchemaFinding>,
        now: Millis,
    ) -> BTreeSet<ClientName> {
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
        for (kind, reader) in kinds.iter().enumerate() {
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
        let mut sides: HashMap<&[usize], ListedClients> = HashMap::new();
        for (finding, hit) in findings.iter_mut().zip(&hit) {
            if hit.is_empty() && !is_break(finding) {
                continue;
            }
            let sides =
                sides.entry(hit.as_slice()).or_insert_with(|| self.sides(&clients, hit, named_max));
            let client = |at: &usize, breaks| on_wire(&self.0[*at].0, finding, breaks, now);
            let broken = sides.broken.iter().map(|at| client(at, true));
            let named = broken.chain(sides.spared.iter().map(|at| client(at, false))).collect();
            finding.further_clients = sides.further;
            finding.clients = named;
        }

        findings.sort_by_key(|finding| !is_break(finding));
        let broken = self.0.iter().zip(&clients).filter(|(_, kind)| broken_kinds.contains(*kind));
        broken.map(|((seen, _), _)| seen.client.clone()).collect()
    }

    /// Splits the clients into those whose kind is in `hit` and the others. `clients` has the kind
    /// of each client.
    fn sides(&self, clients: &[usize], hit: &[usize], named_max: usize) -> ListedClients {
        let mut broken: Vec<usize> =
            (0..clients.len()).filter(|at| hit.binary_search(&clients[*at]).is_ok()).collect();
        let name = |at: &usize| &*self.0[*at].0.client.name;
        let names: HashSet<&str> = broken.iter().map(name).collect();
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

/// Removes each disconnected client whose service is connected in the same role and group.
/// Otherwise the earlier build of an updated service would block changes for 30 days.
fn remove_replaced_builds(clients: &mut Vec<SeenClient>) {
    let service = |seen: &SeenClient| (seen.client.name.to_string(), seen.what.role.clone());
    let running: BTreeSet<_> = clients.iter().filter(|seen| seen.connected).map(service).collect();
    clients.retain(|seen| seen.connected || !running.contains(&service(seen)));
}

/// Returns the filter of a consumer's group.
fn filter_for<'a>(queue: &'a Queue, role: &Role) -> Option<&'a str> {
    let Role::Consume(group) = role else { return None };
    Some(&queue.group(group)?.filter()?.expression)
}

fn name_of(seen: &SeenClient) -> String {
    match &*seen.client.version {
        "" => seen.client.name.to_string(),
        version => format!("{} {version}", seen.client.name),
    }
}

fn on_wire(
    seen: &SeenClient,
    finding: &wire::SchemaFinding,
    breaks: bool,
    now: Millis,
) -> wire::FindingClient {
    // A changed type or enum value is read through some field, so in that case the finding itself
    // names the change.
    let is_field = finding.rule.starts_with("field-")
        || finding.rule.starts_with("oneof-") && finding.rule != ONEOF_MEMBER_RULE;
    let field = finding.path.rsplit('.').next().unwrap_or_default();
    wire::FindingClient {
        client: seen.client.name.to_string(),
        client_version: seen.client.version.to_string(),
        role: seen.what.role.word().to_owned(),
        group: if let Role::Consume(group) = &seen.what.role {
            group.clone()
        } else {
            String::new()
        },
        breaks,
        reads: if breaks && is_field { field.to_owned() } else { String::new() },
        connected: seen.connected,
        unseen_ms: if seen.connected { 0 } else { now.saturating_sub(seen.last_ms) },
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use protox::prost_reflect::prost_types::FileDescriptorProto;
    use qwerq_contracts::compatibility::Candidate;
    use qwerq_core::{Entry, QueueOptions, State};
    use qwerq_proto::MAX_FRAME_BYTES;

    use super::*;
    use crate::shard::clients::seen::Use;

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
    fn client(queue: &Queue, number: usize) -> (SeenClient, Reader) {
        let fields = number.is_multiple_of(2).then(|| vec!["f1".to_owned()]);
        let reads = fields.as_deref().map(Into::into);
        let what =
            Use { queue: queue.id, role: Role::Consume("g".repeat(200)), contract: None, reads };
        let client = ClientName {
            name: format!("{number:0200}").into(),
            version: "1.4".into(),
            ..ClientName::default()
        };
        (
            SeenClient { client, what, version: 1, connected: true, last_ms: 0 },
            Reader { version: 1, fields, ..Reader::default() },
        )
    }

    #[test]
    fn reply_about_many_broken_clients_fits_a_frame_and_counts_them_all() {
        let mut state = State::default();
        let body = state.create_queue("orders", QueueOptions::for_new_queues());
        state.apply(Entry { now: 0, body });
        let queue = state.queue_named("orders").expect("it was made");
        let readers = ReadingClients((0..CLIENTS).map(|number| client(queue, number)).collect());
        let verdict =
            Verdict::check(&version(0, "string"), &[version(1, "int32")], &readers.wanted())
                .expect("they can be compared");
        let mut findings = verdict.findings(&[1], queue.options.compatibility);
        let breaks = |reader: &Reader| verdict.breaks(reader, queue.options.compatibility);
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
