//! SCHEMA_GET and SCHEMA_LIST: describes the registered contract versions.

use bytes::Bytes;
use qwerq_contracts::descriptor_set;
use qwerq_core::{Queue, SchemaRecord};
use qwerq_definition::owners::owner_of;
use qwerq_proto::{ErrorCode, router, wire};

use super::View;
use crate::session::Requester;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::{queue_of, version_with};
use crate::token::Principal;

/// Separates the client from its token in the stored text `registered_by`.
const TOKEN_SEPARATOR: &str = " with token ";

impl View<'_> {
    pub(in crate::shard) fn schema_get(
        &self,
        get: &wire::SchemaGet,
    ) -> Handled<wire::SchemaResponse> {
        let queue = queue_of(self.state, &get.queue)?;
        let schemas = queue.schemas();
        let record = match (<&[u8; 32]>::try_from(get.fingerprint.as_ref()), get.version) {
            (Ok(fingerprint), _) => version_with(&self.deps.registry, queue, fingerprint),
            (Err(_), 0) => schemas.active(),
            (Err(_), version) => schemas.version(version),
        };
        let record = record.ok_or_else(|| no_such_version(queue, get.version))?;
        if !get.file_digest.is_empty() {
            let Some(digest) = record.contents().find(|digest| get.file_digest == digest[..])
            else {
                let text = format!(
                    "version {} of queue `{}` has no file with this digest",
                    record.version, queue.name
                );
                return Err(ErrorCode::SchemaNotFound
                    .with(text)
                    .detail("queue", &queue.name)
                    .into());
            };
            let file = self.schema_file(digest);
            return Ok(wire::SchemaResponse { file, ..wire::SchemaResponse::default() });
        }

        let mut response = wire::SchemaResponse {
            version: Some(version_on_wire(queue, record)),
            existed: true,
            compatibility: queue.options.compatibility.to_string(),
            schema_mode: self.deps.policies.mode(&queue.name).to_string(),
            removed_fields: (self.deps.registry.get(&queue.name))
                .map(|it| it.removed_fields(record.version))
                .unwrap_or_default(),
            ..wire::SchemaResponse::default()
        };
        let sources = record.sources.iter().filter(|_| !get.omits_sources);
        if get.digests_only {
            let on_wire = |digest: &[u8; 32]| Bytes::copy_from_slice(digest);
            response.file_digests = record.files.iter().map(on_wire).collect();
            response.source_digests = sources
                .map(|(path, text)| wire::SourceDigest {
                    path: path.clone(),
                    digest: on_wire(text),
                })
                .collect();
        } else {
            response.descriptor_set = descriptor_set(&self.schema_files(record)).into();
            response.sources = sources.map(|(path, text)| self.source(path, text)).collect();
        }
        Ok(response)
    }

    pub(in crate::shard) fn schema_list(
        &self,
        requester: Requester,
        list: &wire::SchemaList,
    ) -> Handled<wire::SchemaListResponse> {
        let principal = self.principal(requester)?;
        let queues =
            self.state.queues().filter(|queue| list.queue.is_empty() || *queue.name == *list.queue);
        let queues = queues.filter(|queue| principal.knows(&queue.name));
        let versions = queues
            .flat_map(|queue| {
                let all = queue.schemas().versions().iter();
                all.filter(|record| {
                    list.all_versions
                        || queue
                            .schemas()
                            .active()
                            .is_some_and(|active| active.version == record.version)
                })
                .map(|record| version_on_wire(queue, record))
            })
            .collect();
        Ok(wire::SchemaListResponse { versions })
    }

    pub(in crate::shard) fn source(&self, path: &str, text: &[u8; 32]) -> wire::SourceFile {
        let text = self.state.schema_file(text).expect("the state holds the texts of its versions");
        wire::SourceFile {
            path: path.to_owned(),
            text: String::from_utf8_lossy(&text.bytes).into_owned(),
        }
    }

    /// The raw files of a version; they are shared, not copied.
    pub(in crate::shard) fn schema_files(&self, record: &SchemaRecord) -> Vec<Bytes> {
        record.files.iter().map(|digest| self.schema_file(digest)).collect()
    }

    fn schema_file(&self, digest: &[u8; 32]) -> Bytes {
        let file =
            self.state.schema_file(digest).expect("the state holds the files of its versions");
        Bytes::from_owner(std::sync::Arc::clone(&file.bytes))
    }
}

/// Returns the error for a missing version. `version` is 0 for the active version or a lookup by
/// fingerprint.
pub(in crate::shard) fn no_such_version(queue: &Queue, version: u32) -> wire::Error {
    let versions = queue.schemas().versions();
    let text = match (versions.first(), versions.last(), version) {
        (Some(first), Some(last), 0) => {
            format!(
                "queue `{}` has no version with this fingerprint; it has {} to {}",
                queue.name, first.version, last.version
            )
        }
        (Some(first), Some(last), version) => {
            format!(
                "queue `{}` has no version {version}; it has {} to {}",
                queue.name, first.version, last.version
            )
        }
        _ => format!(
            "queue `{0}` has no contract; register one: qwer-q contract register -q {0} -p FILE \
             -m TYPE",
            queue.name
        ),
    };
    ErrorCode::SchemaNotFound.with(text).detail("queue", &queue.name)
}

/// Returns the text that records who has registered a version.
pub(in crate::shard) fn registered_by(client: &str, principal: &Principal) -> String {
    match principal {
        // The client chooses its name, which must not pass for a token.
        Principal::Anonymous(_) => {
            client.replace(TOKEN_SEPARATOR, &TOKEN_SEPARATOR.replace(' ', "_"))
        }
        Principal::Admin | Principal::Token(_) => format!("{client}{TOKEN_SEPARATOR}{principal}"),
    }
}

pub(in crate::shard) fn version_on_wire(
    queue: &Queue,
    record: &SchemaRecord,
) -> wire::SchemaVersion {
    let label = queue.options.labels.get(router::LABEL);
    let service =
        label.filter(|it| record.reply_type.is_none() && router::is_valid(&queue.name, it));
    wire::SchemaVersion {
        owner: owner_of(queue).to_owned(),
        rpc_removed: queue.is_rpc_removed(),
        active: queue.schemas().active().is_some_and(|active| active.version == record.version),
        retired: queue.schemas().is_retired(record.version),
        router: service.cloned().unwrap_or_default(),
        ..record_on_wire(&queue.name, record)
    }
}

/// Like [`version_on_wire`], without the fields that depend on the queue.
pub(in crate::shard) fn record_on_wire(queue: &str, record: &SchemaRecord) -> wire::SchemaVersion {
    let (client, token) =
        record.registered_by.rsplit_once(TOKEN_SEPARATOR).unwrap_or((&record.registered_by, ""));
    wire::SchemaVersion {
        queue: queue.to_owned(),
        version: record.version,
        message_type: record.message_type.clone(),
        reply_type: record.reply_type.clone().unwrap_or_default(),
        result_type: record.result_type.clone().unwrap_or_default(),
        fingerprint: Bytes::copy_from_slice(&record.fingerprint),
        registered_at_ms: record.registered_at,
        registered_by: client.to_owned(),
        token: token.to_owned(),
        ..wire::SchemaVersion::default()
    }
}
