//! Converts JSON text to a payload in one pass, without building a tree.
//!
//! `plan` prepares the lookups for a type, `scanner` reads tokens, and `pass` writes the payload.
//! The pass never explains a failure. If it gives up, [`decode`](super::decode()) reads the text
//! again, so every error comes from one place. `tests/json/transcoder.rs` compares the two.

mod pass;
mod plan;
mod scanner;

use bytes::Bytes;
use prost_reflect::MessageDescriptor;

use self::plan::Plan;
use super::error::JsonError;

/// A prepared converter from JSON to payloads of one message type.
///
/// It returns the same payloads and errors as [`decode`](super::decode()), several times faster.
/// Building it visits every type that the message can contain, so keep it for many messages.
#[derive(Debug)]
pub struct Transcoder {
    descriptor: MessageDescriptor,
    plan: Plan,
}

impl Transcoder {
    /// Prepares the conversion of a message type.
    #[must_use]
    pub fn new(descriptor: &MessageDescriptor) -> Transcoder {
        Transcoder { descriptor: descriptor.clone(), plan: Plan::new(descriptor) }
    }

    /// Returns the message type.
    #[must_use]
    pub fn descriptor(&self) -> &MessageDescriptor {
        &self.descriptor
    }

    /// Estimates the heap size of its tables in bytes, excluding the descriptor's pool.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        self.plan.heap_bytes()
    }

    /// Converts JSON text to a payload.
    ///
    /// # Errors
    /// The same as [`decode`](super::decode()).
    pub fn decode(&self, text: &[u8]) -> Result<Bytes, JsonError> {
        self.try_decode(text).map_or_else(|| super::decode(&self.descriptor, text), Ok)
    }

    /// Like [`Transcoder::decode`], but returns `None` for invalid input without finding the cause.
    #[must_use]
    pub fn try_decode(&self, text: &[u8]) -> Option<Bytes> {
        let payload = pass::run(&self.plan, std::str::from_utf8(text).ok()?)?;
        Some(payload.into_boxed_slice().into())
    }
}
