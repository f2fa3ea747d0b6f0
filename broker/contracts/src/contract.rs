//! A contract: the message type (and reply or result type) of a queue, compiled from a descriptor
//! set.
//!
//! It holds what validation needs, the fingerprint, and the raw files for the store. It does not
//! know queues, versions or which contract is active: that is `registry` and, durably, the core.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use prost_reflect::DescriptorPool;
use sha2::{Digest as _, Sha256};

use crate::descriptors::{
    descriptor_set,
    error::SchemaError,
    find::find_message,
    limits::check_size,
    link,
    option_order::link_sorted,
    pool::{self, PoolError, descriptor_pool},
    rules::{self, Breach},
    schema::LinkedFiles,
    split,
};
use crate::validator::{Unknown, check, exact::explain, tables::Tables, violation::Violation};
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
    /// They are not shared by fingerprint, which lacks the expressions of predefined rules.
    value_rules: Arc<ValueRules>,
    /// The predefined rules that it uses, each with a hash of its expressions.
    predefined: Vec<(String, [u8; 32])>,
    /// Index of the reply or result type in the tables; the message type is 0.
    reply: Option<u32>,
    files: Vec<ContractFile>,
    breach: Option<Arc<Breach>>,
}

/// Files that were accepted before, linked once for all contracts whose types they hold.
#[derive(Debug)]
pub struct StoredFiles {
    schema: LinkedFiles,
    raw_files: Vec<Bytes>,
    /// The same files with the maps in their options sorted, or `None` if they already are.
    sorted: OnceLock<Option<LinkedFiles>>,
}

impl StoredFiles {
    /// Links the raw files of a contract, imports included.
    ///
    /// # Errors
    /// As [`Contract::restore`].
    pub fn link(raw_files: &[Bytes]) -> Result<StoredFiles, SchemaError> {
        let schema = link::link(raw_files)?;
        Ok(StoredFiles { schema, raw_files: raw_files.to_vec(), sorted: OnceLock::new() })
    }

    /// Links the files of a descriptor set.
    ///
    /// # Errors
    /// As [`Contract::restore`].
    pub fn of_set(descriptor_set: Bytes) -> Result<StoredFiles, SchemaError> {
        StoredFiles::link(&split(descriptor_set)?)
    }

    /// The import paths of the files.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.schema.files.iter().map(|file| file.name.as_str())
    }

    /// The fingerprint that the contract of these types has.
    ///
    /// # Errors
    /// When the files do not define them.
    pub fn fingerprint<'a>(
        &self,
        message_type: &str,
        answer: impl Into<Answer<'a>>,
    ) -> Result<Fingerprint, SchemaError> {
        fingerprint_in(&self.schema, message_type, answer.into())
    }

    /// The [sorted fingerprint](Contract::sorted_fingerprint) of the contract of these types.
    ///
    /// # Errors
    /// When the files do not define them.
    pub fn sorted_fingerprint<'a>(
        &self,
        message_type: &str,
        answer: impl Into<Answer<'a>>,
    ) -> Result<Fingerprint, SchemaError> {
        fingerprint_in(self.sorted().unwrap_or(&self.schema), message_type, answer.into())
    }

    fn sorted(&self) -> Option<&LinkedFiles> {
        self.sorted.get_or_init(|| link_sorted(&self.schema, &self.raw_files)).as_ref()
    }

    /// What the fingerprint lacks: the name of each predefined rule that these types use, with a
    /// hash of its expressions. Contracts with the same fingerprint list them in the same order.
    ///
    /// # Errors
    /// When the files do not define the types.
    pub fn predefined_rules<'a>(
        &self,
        message_type: &str,
        answer: impl Into<Answer<'a>>,
    ) -> Result<Vec<(String, [u8; 32])>, SchemaError> {
        let answer: Answer<'_> = answer.into();
        let roots = [Some(message_type), answer.name()]
            .into_iter()
            .flatten()
            .map(|name| find_message(&self.schema, name));
        Ok(stated_rules::predefined(&self.schema, &roots.collect::<Result<Vec<_>, _>>()?))
    }

    /// Builds the contract with a known fingerprint, for validation only. It has no files.
    ///
    /// # Errors
    /// As [`Contract::restore`].
    pub fn contract<'a>(
        &self,
        message_type: &str,
        answer: impl Into<Answer<'a>>,
        fingerprint: Fingerprint,
    ) -> Result<Contract, SchemaError> {
        Contract::of_types(self, message_type, answer.into(), Some(fingerprint))
    }
}

/// One file of a contract's descriptor set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContractFile {
    /// The import path.
    pub name: String,
    /// SHA-256 of `content`: files are stored once by it.
    pub hash: [u8; 32],
    /// The raw `google.protobuf.FileDescriptorProto`, custom options included.
    pub content: Bytes,
}

impl Contract {
    /// Compiles a contract from a `google.protobuf.FileDescriptorSet` that holds all imports.
    ///
    /// # Errors
    /// Whatever the bytes are, the answer is a contract or an error, never a panic.
    pub fn compile<'a>(
        descriptor_set: &[u8],
        message_type: &str,
        answer: impl Into<Answer<'a>>,
    ) -> Result<Contract, SchemaError> {
        let raw_files = split(Bytes::copy_from_slice(descriptor_set))?;
        check_size(&raw_files)?;
        let files = StoredFiles::link(&raw_files)?;
        let schema = &files.schema;
        let breach = rules::of_schema(&raw_files, schema)?.into_iter().next().map(Arc::new);
        let contract =
            Contract { breach, ..Contract::of_files(&files, message_type, answer.into())? };
        // Lowering can lose features that only editions have. That limits the JSON mapping, but
        // does not refuse the contract.
        if !schema.files.iter().any(|file| file.syntax.is_edition()) {
            pool::check(contract.files.iter().map(|file| &file.content)).map_err(refused)?;
        }
        Ok(contract)
    }

    /// Recompiles a set that `compile` accepted before, as at startup. It skips the extra check by
    /// `prost-reflect`.
    ///
    /// # Errors
    /// As `compile`. A set that `compile` accepted gives no error.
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
        contract.files = files
            .names()
            .zip(&files.raw_files)
            .map(|(name, content)| ContractFile {
                name: name.to_owned(),
                hash: Sha256::digest(content).into(),
                content: content.clone(),
            })
            .collect();
        Ok(contract)
    }

    /// A contract without its files; its fingerprint is made if it is not known.
    fn of_types(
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
            tables,
            reply: reply.map(|reply| u32::from(reply != message)),
            files: Vec::new(),
            breach: None,
        })
    }

    /// The first protoc rule that the contract breaks, although it links. That refuses a new
    /// contract. `None` for a restored one.
    #[must_use]
    pub fn breach(&self) -> Option<&Breach> {
        self.breach.as_deref()
    }

    /// Checks a payload as the contract's message type. It allocates only to say what is wrong, or
    /// when message parts without their required fields may complete each other.
    ///
    /// # Errors
    /// The first violation, with path and offset.
    #[inline]
    pub fn validate(&self, payload: &[u8], unknown: Unknown) -> Result<(), Violation> {
        check(&self.tables, 0, payload, unknown)
    }

    /// Like `validate`, but uses only the slow exact walk. Tests compare the fast walk with it.
    ///
    /// # Errors
    /// The first violation, with path and offset.
    pub fn validate_exactly(&self, payload: &[u8], unknown: Unknown) -> Result<(), Violation> {
        explain(&self.tables, 0, unknown == Unknown::Refuse, payload)
    }

    /// Checks a payload as the contract's reply or result type. Without one there is nothing that a
    /// reply could break.
    ///
    /// # Errors
    /// The first violation, with path and offset.
    pub fn validate_reply(&self, payload: &[u8], unknown: Unknown) -> Result<(), Violation> {
        match self.reply {
            Some(reply) => check(&self.tables, reply, payload, unknown),
            None => Ok(()),
        }
    }

    /// The rules of protovalidate that the contract has.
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

    /// Checks a payload as `validate` does, and against the value rules. `now_ms` is their `now`,
    /// in milliseconds since 1970.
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

    /// The same for the reply type.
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

    /// All value rules that a payload breaks, up to 1,000, by the exact walk. If its wire format is
    /// broken, that is the only violation.
    #[must_use]
    pub fn rule_violations(&self, payload: &[u8], now_ms: u64) -> Vec<Violation> {
        self.value_rules.violations(&self.tables, payload, now_ms)
    }

    /// The same for a reply whose wire format is valid.
    pub(crate) fn reply_rule_violations(&self, payload: &[u8], now_ms: u64) -> Vec<Violation> {
        self.reply.map_or_else(Vec::new, |reply| {
            self.value_rules.broken(reply, payload, now_ms, crate::value_rules::VIOLATIONS_MAX)
        })
    }

    /// Whether the fast walk alone accepts a payload and its value rules. Tests compare it with the
    /// exact walk.
    #[must_use]
    pub fn certainly_keeps_rules(&self, payload: &[u8], unknown: Unknown, now_ms: u64) -> bool {
        self.value_rules.certainly_hold(0, payload, unknown, now_ms)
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

    /// SHA-256 of the canonical form: the same for the same content in other order, comments or
    /// files.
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

    /// The raw files, in the order in which they came; empty after `take_files`.
    #[must_use]
    pub fn files(&self) -> &[ContractFile] {
        &self.files
    }

    /// Takes the raw files out, so that a contract used only for validation keeps just its tables.
    pub fn take_files(&mut self) -> Vec<ContractFile> {
        std::mem::take(&mut self.files)
    }

    /// Heap bytes of the tables; files not counted.
    #[must_use]
    pub fn table_bytes(&self) -> usize {
        self.tables.heap_bytes()
    }

    /// The `prost-reflect` pool of the files, with editions lowered, for JSON. It is large, and
    /// each call rebuilds it.
    ///
    /// # Errors
    /// `Rejected` when the library refuses what we accept.
    pub fn pool(&self) -> Result<DescriptorPool, SchemaError> {
        descriptor_pool(&descriptor_set(self.files.iter().map(|file| &file.content)))
            .map_err(refused)
    }

    /// Whether two contracts have their tables in common, as those of one fingerprint in one
    /// registry have.
    #[must_use]
    pub fn shares_tables_with(&self, other: &Contract) -> bool {
        Arc::ptr_eq(&self.tables, &other.tables)
    }

    /// Uses another contract's tables for this one's; both have the same fingerprint.
    pub(crate) fn share_tables(&mut self, tables: Arc<Tables>) {
        self.tables = tables;
    }

    pub(crate) fn tables(&self) -> &Arc<Tables> {
        &self.tables
    }
}

fn fingerprint_in(
    schema: &LinkedFiles,
    message_type: &str,
    answer: Answer<'_>,
) -> Result<Fingerprint, SchemaError> {
    let message = find_message(schema, message_type)?;
    let reply = answer.name().map(|name| find_message(schema, name)).transpose()?;
    Ok(canonical::fingerprint(schema, message, reply, answer.is_result()))
}

fn refused(error: PoolError) -> SchemaError {
    match error {
        PoolError::LinkedFiles(error) => error,
        error => SchemaError::Rejected { reason: error.to_string() },
    }
}
