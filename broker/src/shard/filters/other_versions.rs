//! Compiles a filter for the other versions of its contract, if it would misread their messages.
//! A misread message would be skipped or purged before any consumer could notice.

use std::sync::{Arc, Mutex, PoisonError};

use qwerq_contracts::compatibility::Reading;
use qwerq_contracts::registry::{ContractVersion, QueueContract, Registry};
use qwerq_contracts::{Contract, Filter, Fingerprint};
use qwerq_core::stored::Fields;
use qwerq_proto::Excerpt;
use rustc_hash::FxHashMap;

use crate::dead_letter::{CONTRACT_QUEUE, FAILED_AT};
use crate::written_version::{Versioned, changed_value};

/// The filter for the messages of one version, or the reason why they cannot be evaluated.
type Compiled = Result<Filter, Excerpt>;

/// For each other version: how the active one reads it, and the filter for the messages that the
/// active one misreads.
type Forms = FxHashMap<Fingerprint, (Reading, Option<Compiled>)>;

/// The forms of one filter, each compiled on first use. Clones share them.
#[derive(Debug, Clone)]
pub(super) struct OtherVersions {
    registry: Arc<Registry>,
    contract: Arc<QueueContract>,
    /// The queue that holds the messages.
    pub(super) holder: Arc<str>,
    expression: Arc<str>,
    compiled: Arc<Mutex<Forms>>,
}

impl OtherVersions {
    pub(super) fn new(
        registry: &Arc<Registry>,
        holder: &str,
        contract: Arc<QueueContract>,
        expression: &str,
    ) -> OtherVersions {
        OtherVersions {
            registry: Arc::clone(registry),
            holder: holder.into(),
            contract,
            expression: expression.into(),
            compiled: Arc::default(),
        }
    }

    /// Returns the form of `filter`, which belongs to `active`, for an accepted message. Returns
    /// `None` if `filter` reads the message correctly, or if its version is unknown.
    pub(super) fn filter_for(
        &self,
        message: Fields<'_>,
        active: &Contract,
        filter: &Filter,
    ) -> Option<Compiled> {
        let of_dead_letter;
        let written = match message.schema_version_unless(&[CONTRACT_QUEUE, FAILED_AT]) {
            Some(own) => self.contract.version(own)?,
            None => {
                of_dead_letter = self.registry.written_version(&self.holder, message.mark())?.1;
                &of_dead_letter
            }
        };
        if written.contract.fingerprint() == active.fingerprint() {
            return None;
        }

        let mut compiled = self.compiled.lock().unwrap_or_else(PoisonError::into_inner);
        let (reading, own) = form_of(&mut compiled, written, active, filter);
        changed_value(reading, message.payload().0)?;
        Some(own.get_or_insert_with(|| self.compile(written, active, filter)).clone())
    }

    /// Whether [`Self::filter_for`] can return another form for a message of this version.
    pub(super) fn may_misread(&self, version: u32, active: &Contract, filter: &Filter) -> bool {
        let Some(written) = self.contract.version(version) else { return false };
        let mut compiled = self.compiled.lock().unwrap_or_else(PoisonError::into_inner);
        form_of(&mut compiled, written, active, filter).0.may_misread()
    }

    fn compile(&self, written: &ContractVersion, active: &Contract, filter: &Filter) -> Compiled {
        let Some(conflict) = active.filter_error_after(Some(&written.contract), &self.expression)
        else {
            return Ok(filter.clone());
        };

        match written.contract.filter(&self.expression) {
            Ok(own) => Ok(own),
            Err(_) if conflict.can_be_forced => Ok(filter.clone()),
            Err(error) => {
                let version = written.version;
                Err(format!("the message has contract version {version}: {}", error.message).into())
            }
        }
    }
}

fn form_of<'a>(
    forms: &'a mut Forms,
    written: &ContractVersion,
    active: &Contract,
    filter: &Filter,
) -> &'a mut (Reading, Option<Compiled>) {
    let form = forms.entry(*written.contract.fingerprint());
    form.or_insert_with(|| (active.reading(&written.contract, Some(filter.fields())), None))
}
