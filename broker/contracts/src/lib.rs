//! Contracts and payload validation. The broker, the compiler and the command line share this
//! crate, so that they agree.
//!
//! | module | holds |
//! |---|---|
//! | `contract` | one contract: message type, fingerprint, files |
//! | `answer` | its second type: a reply or a result |
//! | `descriptors` | descriptor sets: linked, looked up, lowered for libraries without editions |
//! | [`editions`] | syntaxes, editions and their features |
//! | [`bundled`] | files of other projects that contracts can import |
//! | `canonical` | the form of a contract whose hash is its fingerprint |
//! | `validator` | validates payloads: a fast walk accepts valid ones, an exact walk finds the violation |
//! | `values` | the values in a payload, read from its wire bytes in counted steps |
//! | `cel`, `pattern`, `formats` | expressions, regular expressions, and formats such as email addresses |
//! | `value_rules` | the rules of protovalidate, compiled, with a fast and an exact walk of their own |
//! | `filter` | a condition over the fields of a payload |
//! | `lane_field` | the field that determines a message's lane, and its value in a payload |
//! | `masks` | the fields with `debug_redact`, and payloads without their values |
//! | [`compatibility`] | the breaking changes in a new version, and the clients that they affect |
//! | `stated_rules` | the value rules as declared in options, for comparing versions |
//! | [`registry`] | the contracts of all queues, and the choice of the validating version |
//! | [`written_version`] | the version that a stored message was written with |
//! | [`json`] | payloads as JSON and back |
//! | [`proto_text`] | descriptors as .proto text |
//!
//! This crate has no networking, no storage and no .proto compiler, and it does not assign version
//! numbers.

// The order of a hash map must not reach an entry or a client.
#![cfg_attr(not(test), deny(clippy::iter_over_hash_type))]

mod answer;
pub mod bundled;
mod canonical;
mod cel;
mod checked_files;
pub mod compatibility;
mod contract;
mod descriptor_proto;
mod descriptors;
pub mod editions;
mod filter;
mod formats;
pub mod json;
mod lane_field;
mod masks;
mod pattern;
pub mod proto_text;
mod raw_fields;
pub mod registry;
pub mod rpc;
mod sorted_maps;
mod stated_rules;
mod stored_files;
mod validator;
mod value_rules;
mod values;
pub mod written_version;

pub use self::{
    answer::Answer,
    canonical::{default_json_name, unescape_bytes_default},
    cel::{
        EXPRESSION_BYTES_MAX, equality::Equality, error::ExpressionError, selection::narrows_filter,
    },
    checked_files::CheckedFiles,
    contract::{Contract, ContractFile},
    descriptors::{
        descriptor_set,
        edition_files::EditionFiles,
        error::SchemaError,
        imports::{for_each_candidate, needed_imports},
        limits::{FILES_MAX, check_size, compile_memory},
        link::is_identifier,
        lowered::lowered,
        name_conflicts::{with_distinct_names, with_names_of},
        option_order::with_sorted_options,
        pool::{PoolError, descriptor_pool, message_descriptor},
        rules::{Breach, breaches, place},
        split as files_of_set,
    },
    filter::{Filter, FilterConflict},
    lane_field::{LaneField, NoLaneField},
    masks::{Masked, Masks, PathSecrecy},
    stored_files::StoredFiles,
    validator::{
        Unknown,
        violation::{RuleDetail, Violation, ViolationKind},
    },
    value_rules::{InvalidRule, ValueRules},
    values::EvaluationError,
};

/// SHA-256 of a contract's canonical form.
pub type Fingerprint = [u8; 32];
