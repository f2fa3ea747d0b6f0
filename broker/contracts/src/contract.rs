//! A contract: the message type (and reply or result type) of a queue, compiled from a descriptor
//! set.
//!
//! It holds the validation tables, the fingerprint, and the raw files for the store. Queues,
//! versions and the active contract are tracked by `registry`, and durably by the core.

use std::sync::Arc;

use bytes::Bytes;
use prost_reflect::DescriptorPool;
use sha2::{Digest as _, Sha256};

use crate::descriptors::{
    descriptor_set, error::SchemaError, find::find_message, pool::descriptor_pool, reduced,
    rules::Breach,
};
use crate::masks::Marks;
use crate::registry::Side;
use crate::stored_files::{StoredFiles, fingerprint_in, refused};
use crate::validator::{
    Unknown, allow_any_time, check,
    exact::explain,
    tables::Tables,
    violation::{Violation, ViolationKind},
};
use crate::value_rules::ValueRules;
use crate::{Answer, Fingerprint, canonical, stated_rules};

/// A compiled contract.
#[derive(Debug, Clone)]
pub struct Contract {
    message_type: String,
    /// The name of the reply type, or of the result type.
    answer_type: Option<String>,
    has_result: bool,
    fingerprint: Fingerprint,
    sorted_fingerprint: Fingerprint,
    tables: Arc<Tables>,
    /// These are not shared by fingerprint, because it does not cover the expressions of predefined
    /// rules.
    value_rules: Arc<ValueRules>,
    /// The predefined rules that it uses, each with a hash of its expressions.
    predefined: Vec<(String, [u8; 32])>,
    /// These are not shared by fingerprint either, because it does not cover the types in an `Any`.
    marks: Option<Arc<Marks>>,
    /// Whether a client has described it as a contract with marks. A description lacks their places.
    pub(crate) is_described_with_marks: bool,
    /// Index of the reply or result type in the tables; the message type is 0.
    reply: Option<u32>,
    files: Vec<ContractFile>,
    breach: Option<Arc<Breach>>,
}

/// One file of a contract's descriptor set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContractFile {
    /// The import path.
    pub name: String,
    /// The SHA-256 of `content`, by which the store deduplicates files.
    pub hash: [u8; 32],
    /// The raw `google.protobuf.FileDescriptorProto`, custom options included.
    pub content: Bytes,
}

impl Contract {
    /// Compiles a contract from a `google.protobuf.FileDescriptorSet` that holds all imports.
    ///
    /// # Errors
    /// Fails if the set is invalid, exceeds a limit, or lacks the types. No input causes a panic.
    pub fn compile<'a>(
        descriptor_set: &[u8],
        message_type: &str,
        answer: impl Into<Answer<'a>>,
    ) -> Result<Contract, SchemaError> {
        let files = StoredFiles::of_new_set(descriptor_set)?;
        let breach = files.breach()?;
        let contract =
            Contract { breach, ..Contract::of_files(&files, message_type, answer.into())? };
        files.check_pool()?;
        Ok(contract)
    }

    /// Recompiles a set that `compile` accepted before, as at startup. It skips the extra check by
    /// `prost-reflect`.
    ///
    /// # Errors
    /// As `compile`. It never fails for a set that `compile` accepted.
    pub fn restore<'a>(
        descriptor_set: &[u8],
        message_type: &str,
        answer: impl Into<Answer<'a>>,
    ) -> Result<Contract, SchemaError> {
        let files = StoredFiles::of_set(Bytes::copy_from_slice(descriptor_set))?;
        Contract::of_files(&files, message_type, answer.into())
    }

    fn of_files(
        files: &StoredFiles,
        message_type: &str,
        answer: Answer<'_>,
    ) -> Result<Contract, SchemaError> {
        let mut contract = Contract::of_types(files, message_type, answer, None)?;
        contract.files = files.hashed().to_vec();
        Ok(contract)
    }

    /// Builds a contract without its files, and computes its fingerprint unless one is passed.
    pub(crate) fn of_types(
        files: &StoredFiles,
        message_type: &str,
        answer: Answer<'_>,
        fingerprint: Option<Fingerprint>,
    ) -> Result<Contract, SchemaError> {
        let StoredFiles { schema, raw_files, .. } = files;
        let message = find_message(schema, message_type)?;
        let reply = answer.name().map(|name| find_message(schema, name)).transpose()?;
        let roots: Vec<u32> = [Some(message), reply].into_iter().flatten().collect();
        let tables = Arc::new(Tables::compile(schema, &roots));

        let fingerprint = fingerprint
            .unwrap_or_else(|| canonical::fingerprint(schema, message, reply, answer.is_result()));
        let sorted_fingerprint = match files.sorted() {
            Some(sorted) => fingerprint_in(sorted, message_type, answer)?,
            None => fingerprint,
        };

        Ok(Contract {
            message_type: schema.message(message).full_name.clone(),
            answer_type: reply.map(|reply| schema.message(reply).full_name.clone()),
            has_result: answer.is_result(),
            fingerprint,
            sorted_fingerprint,
            value_rules: ValueRules::of(schema, raw_files, &roots, &tables),
            predefined: stated_rules::predefined(schema, &roots),
            marks: Marks::of(schema, &roots, &tables).map(Arc::new),
            is_described_with_marks: false,
            tables,
            reply: reply.map(|reply| u32::from(reply != message)),
            files: Vec::new(),
            breach: None,
        })
    }

    /// Builds a contract from a client's encoded `qwerq.v1.Descriptors`, to compare it with other
    /// versions. It has no files or value rules, and its fingerprint is a hash of those bytes.
    /// Returns `None` if they are malformed or too large. No input causes a panic.
    #[must_use]
    pub fn from_descriptors(encoded: &[u8]) -> Option<Contract> {
        let (schema, reply) = reduced::link(encoded)?;
        let roots: Vec<u32> = [Some(0), reply].into_iter().flatten().collect();
        let tables = Arc::new(Tables::compile(&schema, &roots));
        let fingerprint = Sha256::new_with_prefix("qwerq-descriptors").chain_update(encoded);
        let fingerprint = fingerprint.finalize().into();

        Some(Contract {
            message_type: schema.message(0).full_name.clone(),
            answer_type: reply.map(|reply| schema.message(reply).full_name.clone()),
            has_result: false,
            fingerprint,
            sorted_fingerprint: fingerprint,
            value_rules: Arc::default(),
            predefined: Vec::new(),
            marks: None,
            is_described_with_marks: reduced::has_marks(encoded),
            tables,
            reply: reply.map(|reply| u32::from(reply != 0)),
            files: Vec::new(),
            breach: None,
        })
    }

    /// Returns the first protoc rule that the contract violates although it links. The broker
    /// refuses a new contract with such a violation. Always `None` for a restored contract.
    #[must_use]
    pub fn breach(&self) -> Option<&Breach> {
        self.breach.as_deref()
    }

    /// Validates a new payload against the contract's message type. It allocates only to report a
    /// violation, or to merge the parts of a message that each lack required fields.
    ///
    /// # Errors
    /// The first violation, with path and offset.
    #[inline]
    pub fn validate(&self, payload: &[u8], unknown: Unknown) -> Result<(), Violation> {
        check(&self.tables, 0, payload, unknown)
    }

    /// Like `validate`, for a payload that a broker has already accepted. Its times may be out of
    /// range.
    ///
    /// # Errors
    /// The first violation, with path and offset.
    #[inline]
    pub fn validate_stored(&self, payload: &[u8], unknown: Unknown) -> Result<(), Violation> {
        allow_any_time(self.validate(payload, unknown))
    }

    /// Like `validate`, but uses only the slow exact walk. Tests compare the fast walk with it.
    ///
    /// # Errors
    /// The first violation, with path and offset.
    pub fn validate_exactly(&self, payload: &[u8], unknown: Unknown) -> Result<(), Violation> {
        explain(&self.tables, 0, unknown == Unknown::Refuse, payload)
    }

    /// Validates a payload against the contract's reply or result type. If there is none, every
    /// payload is valid.
    ///
    /// # Errors
    /// The first violation, with path and offset.
    pub fn validate_reply(&self, payload: &[u8], unknown: Unknown) -> Result<(), Violation> {
        match self.reply {
            Some(reply) => check(&self.tables, reply, payload, unknown),
            None => Ok(()),
        }
    }

    /// Whether a payload is valid, and has no field or enum value that the contract lacks.
    #[must_use]
    pub fn declares_all_of(&self, side: Side, payload: &[u8]) -> bool {
        self.root(side).is_none_or(|root| {
            allow_any_time(check(&self.tables, root, payload, Unknown::Refuse)).is_ok()
        })
    }

    /// Returns the contract's protovalidate rules.
    #[must_use]
    pub fn value_rules(&self) -> &ValueRules {
        &self.value_rules
    }

    /// The name of a predefined rule whose expressions differ from those in `earlier`, a contract
    /// with the same fingerprint.
    #[must_use]
    pub fn predefined_rule_changed_since(&self, earlier: &Contract) -> Option<&str> {
        let mut pairs = self.predefined.iter().zip(&earlier.predefined);
        pairs.find(|((_, now), (_, before))| now != before).map(|((name, _), _)| name.as_str())
    }

    /// Like `validate`, but also checks the value rules. `now_ms` is the value of their `now`, in
    /// milliseconds since 1970.
    ///
    /// # Errors
    /// The first violation of the wire format, or else the first broken rule. A rule that cannot be
    /// evaluated counts as broken.
    #[inline]
    pub fn validate_with_rules(
        &self,
        payload: &[u8],
        unknown: Unknown,
        now_ms: u64,
    ) -> Result<(), Violation> {
        self.value_rules.check(&self.tables, 0, payload, unknown, now_ms)
    }

    /// Like [`Contract::validate_with_rules`], for a payload that a broker has already accepted.
    ///
    /// # Errors
    /// As [`Contract::validate_with_rules`], except for a time that is out of range.
    pub fn validate_stored_with_rules(
        &self,
        payload: &[u8],
        unknown: Unknown,
        now_ms: u64,
    ) -> Result<(), Violation> {
        match self.validate_with_rules(payload, unknown, now_ms) {
            Err(violation) if violation.kind == ViolationKind::TimeRange => {
                self.value_rules.broken(0, payload, now_ms, 1).pop().map_or(Ok(()), Err)
            }
            checked => checked,
        }
    }

    /// Like [`Contract::validate_with_rules`], for the reply or result type.
    ///
    /// # Errors
    /// As [`Contract::validate_with_rules`].
    pub fn validate_reply_with_rules(
        &self,
        payload: &[u8],
        unknown: Unknown,
        now_ms: u64,
    ) -> Result<(), Violation> {
        self.reply.map_or(Ok(()), |reply| {
            self.value_rules.check(&self.tables, reply, payload, unknown, now_ms)
        })
    }

    /// Returns up to 1,000 value rule violations, using the exact walk. If the wire format is
    /// invalid, that is the only violation.
    #[must_use]
    pub fn rule_violations(&self, payload: &[u8], now_ms: u64) -> Vec<Violation> {
        self.value_rules.violations(&self.tables, payload, now_ms)
    }

    /// Like `rule_violations`, for a reply whose wire format is valid.
    pub(crate) fn reply_rule_violations(&self, payload: &[u8], now_ms: u64) -> Vec<Violation> {
        self.reply.map_or_else(Vec::new, |reply| {
            self.value_rules.broken(reply, payload, now_ms, crate::value_rules::VIOLATIONS_MAX)
        })
    }

    /// Whether the fast walk alone accepts a payload and its value rules. Tests compare it with the
    /// exact walk.
    #[must_use]
    pub fn fast_walk_accepts(&self, payload: &[u8], unknown: Unknown, now_ms: u64) -> bool {
        self.value_rules.fast_walk_accepts(0, payload, unknown, now_ms)
    }

    /// Full name of the message type.
    #[must_use]
    pub fn message_type(&self) -> &str {
        &self.message_type
    }

    /// Full name of the reply type, when the queue can be called.
    #[must_use]
    pub fn reply_type(&self) -> Option<&str> {
        self.answer_type.as_deref().filter(|_| !self.has_result)
    }

    /// Full name of the type of the results in acks.
    #[must_use]
    pub fn result_type(&self) -> Option<&str> {
        self.answer_type.as_deref().filter(|_| self.has_result)
    }

    /// The SHA-256 of the canonical form. It does not depend on declaration order, comments or file
    /// layout.
    #[must_use]
    pub fn fingerprint(&self) -> &Fingerprint {
        &self.fingerprint
    }

    /// The fingerprint that the contract has if the maps in its options are sorted, as the compiler
    /// emits them. It differs from [`Contract::fingerprint`] only for descriptors from another
    /// compiler, or from a release before 0.1.3.
    #[must_use]
    pub fn sorted_fingerprint(&self) -> &Fingerprint {
        &self.sorted_fingerprint
    }

    /// The raw files in their original order. Empty after `take_files`.
    #[must_use]
    pub fn files(&self) -> &[ContractFile] {
        &self.files
    }

    /// Takes the raw files out, so that a contract used only for validation keeps just its tables.
    pub fn take_files(&mut self) -> Vec<ContractFile> {
        std::mem::take(&mut self.files)
    }

    /// The heap size of the tables in bytes, excluding the files.
    #[must_use]
    pub fn table_bytes(&self) -> usize {
        self.tables.heap_bytes()
    }

    /// Builds the `prost-reflect` pool of the files, with editions lowered, for JSON. It is large,
    /// and each call rebuilds it.
    ///
    /// # Errors
    /// Returns `Rejected` if the library refuses files that our linker accepts.
    pub fn pool(&self) -> Result<DescriptorPool, SchemaError> {
        descriptor_pool(&descriptor_set(self.files.iter().map(|file| &file.content)))
            .map_err(refused)
    }

    /// Whether two contracts share their tables. Within one registry, contracts with the same
    /// fingerprint do.
    #[must_use]
    pub fn shares_tables_with(&self, other: &Contract) -> bool {
        Arc::ptr_eq(&self.tables, &other.tables)
    }

    /// Replaces the tables with those of another contract that has the same fingerprint.
    pub(crate) fn share_tables(&mut self, tables: Arc<Tables>) {
        self.tables = tables;
    }

    /// Returns the index of the message type in the tables, or that of the reply or result type.
    pub(crate) fn root(&self, side: Side) -> Option<u32> {
        match side {
            Side::Message => Some(0),
            Side::Reply => self.reply,
        }
    }

    pub(crate) fn marks(&self) -> Option<&Marks> {
        self.marks.as_deref()
    }

    pub(crate) fn tables(&self) -> &Arc<Tables> {
        &self.tables
    }
}
