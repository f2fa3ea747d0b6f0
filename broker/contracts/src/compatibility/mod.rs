//! Compares two versions of a contract, and determines which readers and writers each change
//! breaks.
//!
//! Pure functions over linked descriptor sets. `walk` pairs the types that the two contracts reach.
//! `message`, `field`, `oneof` and `enumeration` compare a pair, and `stricter` compares its value
//! rules. `scalar` has the table of type changes, `source_locations` finds source lines, and
//! `reads` finds the affected clients. `verdict` applies a queue's compatibility rule to the
//! changes; the broker decides what to do about a break. docs/reference/compatibility.md is the
//! reference of the rules.
//!
//! `reading` decides whether one version misreads the payloads of another, and `stored` turns that
//! into warnings about stored messages. `reused_numbers` finds the clients of a rolled back field.

mod change;
mod clients;
mod declaration;
mod enumeration;
mod field;
mod inherited;
mod known_readers;
mod message;
mod new_members;
mod oneof;
mod reading;
mod reads;
mod reserved;
mod reused_numbers;
mod rule;
mod scalar;
mod source_locations;
mod stored;
mod stricter;
mod verdict;
mod walk;

use std::sync::{Arc, OnceLock};

use bytes::Bytes;

pub use self::{
    change::{Breaks, Change, Layer},
    clients::{ago, group_suffix, token_suffix},
    inherited::ALREADY_BROKEN_RULE,
    known_readers::{MISREAD_RULE, ReaderVersions, json_level},
    reading::{Additions, Conversion, Difference, Effect, Reading, RemovedChoices},
    reads::Reader,
    reused_numbers::{OtherVersion, REUSED_NUMBER_RULE, ReusedNumber},
    rule::Rule,
    source_locations::{SourceLocation, SourceLocations},
    stored::{VersionUsers, new_harms},
    verdict::{
        Candidate, REQUIRED_FIELD_RULE, Verdict, allow_rollback, describe, is_advisory, is_break,
        is_stricter_rule,
    },
};
use crate::descriptors::{find::find_message, schema::LinkedFiles, split};
use crate::value_rules::stricter::RulesOfVersion;
use crate::{Answer, Contract, SchemaError, StoredFiles};

/// One version of a contract, ready to be compared with another.
#[derive(Debug)]
pub struct Version {
    files: Arc<StoredFiles>,
    schema: Arc<LinkedFiles>,
    message: u32,
    /// The reply type, or the result type.
    reply: Option<u32>,
    has_result: bool,
    /// The value rules, compiled when a comparison first needs them.
    rules: OnceLock<RulesOfVersion>,
}

impl Version {
    /// Links a version from a `google.protobuf.FileDescriptorSet` that holds all imports.
    ///
    /// # Errors
    /// As [`crate::Contract::compile`].
    pub fn compile<'a>(
        descriptor_set: &[u8],
        message_type: &str,
        answer: impl Into<Answer<'a>>,
    ) -> Result<Version, SchemaError> {
        Version::link(split(Bytes::copy_from_slice(descriptor_set))?, message_type, answer)
    }

    /// Links a version from its raw files.
    ///
    /// # Errors
    /// As [`crate::Contract::compile`].
    pub fn link<'a>(
        raw_files: Vec<Bytes>,
        message_type: &str,
        answer: impl Into<Answer<'a>>,
    ) -> Result<Version, SchemaError> {
        let files = StoredFiles::link(&raw_files)?;
        let schema = Arc::clone(&files.schema);
        let message = find_message(&schema, message_type)?;
        let answer: Answer<'_> = answer.into();
        let reply = answer.name().map(|name| find_message(&schema, name)).transpose()?;
        Ok(Version {
            files,
            schema,
            message,
            reply,
            has_result: answer.is_result(),
            rules: OnceLock::new(),
        })
    }

    fn rules(&self) -> &RulesOfVersion {
        let roots: Vec<u32> = [Some(self.message), self.reply].into_iter().flatten().collect();
        self.rules.get_or_init(|| RulesOfVersion::of(&self.schema, &self.files.raw_files, &roots))
    }

    /// The source locations of this version's definitions.
    #[must_use]
    pub fn places(&self) -> &SourceLocations {
        self.files.places()
    }
}

/// Returns all changes from `old` to `new` that may break a client, in the order of the old
/// declarations.
///
/// # Errors
/// Returns [`SchemaError::LimitExceeded`] if there are too many pairs of types to compare.
pub fn compare(old: &Version, new: &Version) -> Result<Vec<Change>, SchemaError> {
    walk::walk(old, new).map(|(changes, _)| changes)
}

impl Contract {
    /// Returns the source location of a definition as `FILE:LINE:COLUMN`, or an empty string if it
    /// is unknown. The contract must still have its files.
    #[must_use]
    pub fn place_of(&self, full_name: &str) -> String {
        let files: Vec<Bytes> = self.files().iter().map(|file| file.content.clone()).collect();
        let place = StoredFiles::link(&files).ok().and_then(|files| files.places().of(full_name));
        place.map(|place| place.to_string()).unwrap_or_default()
    }
}

impl Change {
    /// The source location in the old version. For an added definition, that of the enclosing type.
    #[must_use]
    pub fn old_place(&self, places: &SourceLocations) -> Option<SourceLocation> {
        places.of(&self.old_symbol)
    }

    /// The source location in the new version. For a removed definition, that of the enclosing
    /// type.
    #[must_use]
    pub fn new_place(&self, places: &SourceLocations) -> Option<SourceLocation> {
        places.of(&self.new_symbol)
    }
}
