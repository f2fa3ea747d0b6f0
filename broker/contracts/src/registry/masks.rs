//! Chooses the versions of a queue's contract whose marks apply. Refuses masks as values, and
//! secrets that the queue could not mask.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use qwerq_proto::mask::MASK;
use qwerq_proto::{ErrorCode, wire};

use super::{ContractVersion, QueueContract, Registry};
use crate::Masks;

impl Registry {
    /// Returns `false` if no queue has masks, so that callers need not look at each message.
    #[must_use]
    pub fn may_have_masks(&self) -> bool {
        self.has_masks.load(Ordering::Acquire)
    }

    /// Returns the contract of a queue, if one of its versions has masks. A copy is also masked by
    /// the marks of its origin.
    #[must_use]
    pub fn with_masks(&self, queue: &str) -> Option<Arc<QueueContract>> {
        if !self.may_have_masks() {
            return None;
        }
        self.get(queue).or_else(|| self.of_origin(queue)).filter(|contract| contract.has_masks)
    }

    /// Refuses the payloads of a client whose contract has secret fields that `queue` would show:
    /// the contract is not registered, and the active one has no mark.
    ///
    /// # Errors
    /// `contract-unknown`.
    pub fn check_can_mask(
        &self,
        connection: u64,
        queue: &str,
        declared: &[u8],
    ) -> Result<(), wire::Error> {
        let own = self.declared_version(connection, queue, declared);
        if !own.is_some_and(|own| own.contract.is_described_with_marks) {
            return Ok(());
        }
        self.check_takes_secrets(queue, declared)
    }

    /// Like [`Registry::check_can_mask`], for a client that is known to have secret fields.
    ///
    /// # Errors
    /// `contract-unknown`.
    pub fn check_takes_secrets(&self, queue: &str, declared: &[u8]) -> Result<(), wire::Error> {
        if let Some(contract) = self.with_masks(queue)
            && let Some(version) = contract.by_fingerprint(declared).or(contract.active())
            && version.contract.has_masks()
        {
            return Ok(());
        }
        let text = format!(
            "the client's contract has secret fields, which queue `{queue}` would show because it \
             does not know that contract; register it with `qwer-q apply` before you deploy the \
             publisher"
        );
        Err(ErrorCode::ContractUnknown.with(text).detail("queue", queue))
    }
}

impl QueueContract {
    /// Returns whether one of the versions has masks, even a retired one.
    #[must_use]
    pub fn has_masks(&self) -> bool {
        self.has_masks
    }

    /// Returns the version with this number and all later ones, and then the inherited ones.
    pub fn versions_from(&self, number: u32) -> impl Iterator<Item = Arc<ContractVersion>> {
        self.versions.iter().filter(move |it| it.version >= number).chain(&self.inherited).cloned()
    }

    /// Returns the masks of all versions, for payloads whose own version is unknown.
    ///
    /// # Panics
    /// Panics if the contract has no version.
    #[must_use]
    pub fn all_masks(&self) -> Masks {
        let written = self.active().or(self.versions.last()).expect("a contract has a version");
        Masks::new(written, self.versions_from(0))
    }

    /// Refuses a new message that has a mask in its payload or in one of its keys.
    ///
    /// # Errors
    /// `invalid-argument`.
    pub fn check_has_no_mask(&self, payload: &[u8], keys: &[&str]) -> Result<(), wire::Error> {
        if !self.has_masks {
            return Ok(());
        }
        let has_text = memchr::memmem::find(payload, MASK.as_bytes()).is_some();
        if keys.contains(&MASK) || (has_text && self.all_masks().has_mask(payload)) {
            return Err(ErrorCode::InvalidArgument.with(format!(
                "`{MASK}` stands for a secret, and cannot be stored in its place; send the real \
                 value, which --reveal shows"
            )));
        }
        Ok(())
    }
}
