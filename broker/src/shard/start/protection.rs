//! Refuses a start that would open a protected broker.
//!
//! Stored tokens are part of the data. The admin token and declared tokens are settings, which a
//! restart can lose, so the empty file `needs-token` records that the broker had some. A backup
//! has no such file, so its audit trail decides, and also records that it was opened on purpose.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

use prost::Message as _;
use qwerq_core::{Audited, Format, State};
use qwerq_proto::wire;
use qwerq_storage::system::private;

use crate::config::{Config, OPEN_CLUSTER_PORT};
use crate::shard::Shard;
use crate::shard::context::RequestContext;
use crate::token::Principal;
use crate::token_mark::TokenMark;

const MARKER: &str = "needs-token";

/// The audit action with which a restore ends.
const RESTORE: &str = "backup.restore";

/// The audit action that records that `--allow-open` has opened a restored broker.
const OPEN: &str = "broker.open";

/// The number of audit records in which to look for the last client of an earlier release.
const RECORDS_EXAMINED_MAX: usize = 1_000;

/// Why the settings do not protect the broker.
#[derive(Debug, thiserror::Error)]
pub enum Unprotected {
    /// The broker has required a token, and has none now.
    #[error(
        "its broker has required a token, and without one anybody could read and delete its \
         messages; set --auth-token-file or QWERQ_AUTH_TOKEN, or start it once with --allow-open \
         (QWERQ_ALLOW_OPEN=true) to open it on purpose"
    )]
    TokenIsMissing,
    /// Tokens protect the ports for clients, but nothing protects the port for nodes.
    #[error("clients need a token, but {OPEN_CLUSTER_PORT}")]
    ClusterPortIsOpen,
    /// The marker cannot be updated.
    #[error("cannot update {}: {source}", path.display())]
    Marker {
        /// The file.
        path: PathBuf,
        /// The system's reason.
        source: io::Error,
    },
}

/// Checks the settings against the markers. It changes nothing, and runs before any port is bound.
pub(crate) fn check_markers(config: &Config) -> Result<(), Unprotected> {
    let was_closed = config.data_dir.join(MARKER).exists();
    check(config, TokenMark::is_in(&config.data_dir), was_closed)
}

/// Checks the settings against the stored data, before that is upgraded.
pub(super) fn check_state(config: &Config, state: &State) -> Result<(), Unprotected> {
    let has_stored = state.tokens().next().is_some() || TokenMark::is_in(&config.data_dir);
    let lacks_marker = is_restored(state) || state.format() < Format::PROTECTION_MARKER;
    let was_closed = lacks_marker && last_client_had_token(state);
    check(config, has_stored, was_closed)
}

/// Updates the marker. The directory must be locked.
pub(super) fn record(config: &Config) -> Result<(), Unprotected> {
    let path = config.data_dir.join(MARKER);
    let changed = match (has_configured_tokens(config), path.exists()) {
        (true, false) => private::create_file(&path).map(drop),
        (false, true) if config.allow_open => fs::remove_file(&path),
        _ => return Ok(()),
    };
    changed
        .and_then(|()| File::open(&config.data_dir)?.sync_all())
        .map_err(|source| Unprotected::Marker { path, source })
}

impl Shard {
    /// Adds an audit record to the batch if `--allow-open` has opened a restored broker. The restore
    /// is then no longer the last change, so the next start needs no flag.
    pub(in crate::shard) fn record_opening(&mut self) {
        let config = &self.deps.config;
        let has_tokens = has_configured_tokens(config) || self.state.tokens().next().is_some();
        let was_closed = || is_restored(&self.state) && last_client_had_token(&self.state);
        if config.allow_open && !has_tokens && was_closed() {
            let record = wire::AuditRecord { action: OPEN.to_owned(), ..Default::default() };
            self.audit_log(RequestContext::BROKER).push_record(record);
        }
    }
}

fn check(config: &Config, has_stored: bool, was_closed: bool) -> Result<(), Unprotected> {
    let has_tokens = has_stored || has_configured_tokens(config);
    if has_tokens && config.is_cluster_port_open() {
        return Err(Unprotected::ClusterPortIsOpen);
    }
    if was_closed && !has_tokens && !config.allow_open {
        return Err(Unprotected::TokenIsMissing);
    }
    Ok(())
}

fn has_configured_tokens(config: &Config) -> bool {
    config.auth_token.is_some() || !config.tokens.is_empty()
}

/// Returns the newest changes in the audit trail, newest first.
fn changes(state: &State) -> impl Iterator<Item = wire::AuditRecord> {
    let records = state.audited_before(u64::MAX).take(RECORDS_EXAMINED_MAX);
    let changes = records.filter(|(_, what, _)| *what == Audited::Change);
    changes.filter_map(|(.., record)| wire::AuditRecord::decode(record).ok())
}

/// Whether nothing has changed since a restore.
fn is_restored(state: &State) -> bool {
    changes(state).next().is_some_and(|record| record.action == RESTORE)
}

/// Backups and earlier releases have no marker, but their audit trail shows whether the last client
/// that changed something had a token.
fn last_client_had_token(state: &State) -> bool {
    let mut decoded = changes(state).filter(|record| record.action != RESTORE);
    let setup = crate::session::Interface::Setup.to_string();
    let last = decoded.find(|record| !record.by.is_empty() && record.by != setup);
    last.is_some_and(|record| record.who != Principal::Anonymous(Default::default()).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{ClusterConfig, ElectionTimeout};

    #[test]
    fn a_node_with_tokens_needs_a_protected_cluster_port() {
        for (bind, admin_token, has_stored, is_refused) in [
            ("0.0.0.0:9878", None, true, true),
            ("0.0.0.0:9878", Some("s3cret"), true, false),
            ("127.0.0.1:9878", None, true, false),
            ("0.0.0.0:9878", None, false, false),
        ] {
            let cluster = ClusterConfig {
                node_id: 1,
                bind: bind.parse().unwrap(),
                advertise: None,
                peers: Vec::new(),
                dir: PathBuf::new(),
                tls: None,
                bootstrap: false,
                election_timeout: ElectionTimeout::default(),
            };
            let config = Config {
                cluster: Some(cluster),
                auth_token: admin_token.map(Into::into),
                ..Config::in_tests("unused".as_ref())
            };
            let checked = check(&config, has_stored, false);
            assert_eq!(
                matches!(checked, Err(Unprotected::ClusterPortIsOpen)),
                is_refused,
                "{bind}"
            );
        }
    }
}
