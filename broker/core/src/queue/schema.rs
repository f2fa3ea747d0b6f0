//! The versions of a queue's contract, and the active one. Descriptors are opaque bytes here.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::encoding::codec::{DecodeError, Decoder, put_bytes, put_varint};
use crate::ids::Millis;

const VERSION: u8 = 1;

/// The format of a schema record without a result type. Format 1 held source texts inline.
const RECORD_VERSION: u8 = 2;

/// The format of a schema record whose second type is a result type.
const WITH_RESULT: u8 = 3;

/// One immutable version of a contract.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaRecord {
    /// The version number, starting at 1.
    pub version: u32,
    /// Full name of the message type.
    pub message_type: String,
    /// Full name of the reply type, for CALL.
    pub reply_type: Option<String>,
    /// Full name of the result type. A version has at most one of a reply type and a result type.
    pub result_type: Option<String>,
    /// SHA-256 of the canonical form. Equal fingerprints mean the same version.
    pub fingerprint: [u8; 32],
    /// The hashes of the descriptor files, in dependency order.
    pub files: Vec<[u8; 32]>,
    /// The path and content hash of each source file, if sources were given. Texts are stored by
    /// hash, because versions and queues share most of them.
    pub sources: Vec<(String, [u8; 32])>,
    /// When it was registered.
    pub registered_at: Millis,
    /// The client that registered it.
    pub registered_by: String,
}

impl SchemaRecord {
    /// Returns the hashes of all files and source texts that it refers to.
    pub fn contents(&self) -> impl Iterator<Item = &[u8; 32]> {
        self.files.iter().chain(self.sources.iter().map(|(_, text)| text))
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(if self.result_type.is_some() { WITH_RESULT } else { RECORD_VERSION });
        put_varint(out, u64::from(self.version));
        put_bytes(out, self.message_type.as_bytes());
        put_bytes(
            out,
            self.result_type
                .as_deref()
                .or(self.reply_type.as_deref())
                .unwrap_or_default()
                .as_bytes(),
        );
        out.extend_from_slice(&self.fingerprint);
        put_varint(out, self.files.len() as u64);
        for hash in &self.files {
            out.extend_from_slice(hash);
        }

        put_varint(out, self.sources.len() as u64);
        for (path, text) in &self.sources {
            put_bytes(out, path.as_bytes());
            out.extend_from_slice(text);
        }
        put_varint(out, self.registered_at);
        put_bytes(out, self.registered_by.as_bytes());
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<SchemaRecord, DecodeError> {
        let has_result = from.version("schema record version", WITH_RESULT)? == WITH_RESULT;
        let version = from.u32("schema version")?;
        let message_type = from.text()?.to_owned();
        let second = Some(from.text()?.to_owned()).filter(|name| !name.is_empty());
        let (reply_type, result_type) = if has_result { (None, second) } else { (second, None) };
        Ok(SchemaRecord {
            version,
            message_type,
            reply_type,
            result_type,
            fingerprint: from.array()?,
            files: (0..from.count("schema files")?)
                .map(|_| from.array())
                .collect::<Result<_, _>>()?,
            sources: (0..from.count("schema sources")?)
                .map(|_| Ok((from.text()?.to_owned(), from.array()?)))
                .collect::<Result<_, DecodeError>>()?,
            registered_at: from.varint()?,
            registered_by: from.text()?.to_owned(),
        })
    }
}

/// A descriptor file, or the text of a source file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaFile {
    /// The FileDescriptorProto or the text, byte for byte as registered.
    pub bytes: Arc<[u8]>,
}

/// All versions of one queue's contract.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Schemas {
    pub(crate) versions: Vec<Arc<SchemaRecord>>,
    pub(crate) active: u32,
    /// Versions whose publishers are refused.
    pub(crate) retired: BTreeSet<u32>,
    /// The number of earlier versions that were deleted with a former contract.
    pub(crate) deleted: u32,
}

impl Schemas {
    /// Returns the versions, oldest first.
    #[must_use]
    pub fn versions(&self) -> &[Arc<SchemaRecord>] {
        &self.versions
    }

    /// Looks up a version by number.
    #[must_use]
    pub fn version(&self, number: u32) -> Option<&Arc<SchemaRecord>> {
        self.versions.get(self.position(number)?)
    }

    /// Returns a version's index in `versions`. After a deletion, the first version is not number
    /// 1.
    fn position(&self, number: u32) -> Option<usize> {
        usize::try_from(number.checked_sub(1)?.checked_sub(self.deleted)?).ok()
    }

    /// Whether a version's publishers are refused.
    #[must_use]
    pub fn is_retired(&self, number: u32) -> bool {
        self.retired.contains(&number)
    }

    /// Looks up a version by fingerprint.
    #[must_use]
    pub fn by_fingerprint(&self, fingerprint: &[u8; 32]) -> Option<&Arc<SchemaRecord>> {
        self.versions.iter().find(|record| record.fingerprint == *fingerprint)
    }

    /// Returns the active version, if the queue has a contract.
    #[must_use]
    pub fn active(&self) -> Option<&Arc<SchemaRecord>> {
        self.version(self.active)
    }

    /// Returns the number that the next version gets.
    #[must_use]
    pub fn next_version(&self) -> u32 {
        self.deleted + self.count() + 1
    }

    fn count(&self) -> u32 {
        u32::try_from(self.versions.len()).expect("fewer than 2^32 versions")
    }

    pub(crate) fn replace(&mut self, record: SchemaRecord) {
        if let Some(known) = self.position(record.version).and_then(|at| self.versions.get_mut(at))
        {
            *known = Arc::new(record);
        }
    }

    /// Removes and returns all versions. Their numbers are not reused.
    pub(crate) fn delete(&mut self) -> Vec<Arc<SchemaRecord>> {
        self.deleted += self.count();
        self.active = 0;
        self.retired.clear();
        std::mem::take(&mut self.versions)
    }

    /// Appends the retired versions and the number of deleted ones.
    pub(crate) fn encode_marks(&self, out: &mut Vec<u8>) {
        out.push(VERSION);
        put_varint(out, u64::from(self.deleted));
        put_varint(out, self.retired.len() as u64);
        for version in &self.retired {
            put_varint(out, u64::from(*version));
        }
    }

    pub(crate) fn decode_marks(&mut self, from: &mut Decoder<'_>) -> Result<(), DecodeError> {
        from.version("schema marks version", VERSION)?;
        self.deleted = from.u32("deleted versions")?;
        self.retired = (0..from.count("retired versions")?)
            .map(|_| from.u32("retired version"))
            .collect::<Result<_, _>>()?;
        Ok(())
    }
}
