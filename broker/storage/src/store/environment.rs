//! The LMDB environment: its tables, their formats, and the rows of `meta`.
//!
//! Every stored row is documented here. Nothing outside this folder uses heed.
//!
//! | table | key | value |
//! |---|---|---|
//! | `meta` | `format` | u32: the [`Format`] of the whole directory |
//! | | `format-besides` | u32: a second format number of a node, up to format 13. It is deleted when the format is raised |
//! | | `store-id` | 16 random bytes, made at creation |
//! | | `applied` | term u64, index u64, journal checksum u32 |
//! | | `journal` | nothing: there has been a journal. Stores of the first release get it at their next start |
//! | `rows` | the core's | the core's, followed by its checksum |
//! | `messages` | [`MessageKey`] of the first | a block, see `block.rs` |
//! | `removed` | key of a block | bitmap of its removed messages, followed by a checksum |
//! | `unfinished` | [`MessageKey`] of the first | last number u64: written by a checkpoint that has not ended |
//! | `kept` | segment of the journal, queue u32, numbering u8, all big-endian | what stays there, see `pinned.rs`: first and last number, bytes, each a u64, followed by a checksum |
//!
//! Numbers in values are little-endian. Values of `meta` end with a checksum as rows do:
//! CRC-32C over key and value.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use heed::types::Bytes;
use heed::{CommitOrAbort, Database, Env, EnvOpenOptions, MdbError, RoTxn, RwTxn, WithoutTls};
use qwerq_core::Format;

use super::address_space;
use super::dir_lock::{DirLock, denied};
use super::pages;
use super::readers::{Readers, Reading};
use super::view::View;
use super::{Applied, StoreError, StoreOptions};
use crate::files::wait;

/// LMDB's file.
pub const FILE: &str = "data.mdb";

/// The newest format that this program reads, as `meta` stores it.
pub(super) const NEWEST_FORMAT: u32 = Format::NEWEST.0 as u32;

pub(super) type Table = Database<'static, Bytes, Bytes>;

pub(super) const META: &str = "meta";
pub(super) const ROWS: &str = "rows";
pub(super) const MESSAGES: &str = "messages";
pub(super) const REMOVED: &str = "removed";
pub(super) const UNFINISHED: &str = "unfinished";
pub(super) const KEPT: &str = "kept";
/// The names of all tables.
pub(super) const TABLES: [&str; 6] = [META, ROWS, MESSAGES, REMOVED, UNFINISHED, KEPT];

pub(super) const FORMAT_KEY: &[u8] = b"format";
pub(super) const FORMAT_BESIDES_KEY: &[u8] = b"format-besides";
pub(super) const STORE_ID_KEY: &[u8] = b"store-id";
pub(super) const APPLIED_KEY: &[u8] = b"applied";
pub(super) const JOURNAL_KEY: &[u8] = b"journal";

/// Read transactions that may be open at once; each takes 64 bytes of the lock file.
const READERS_MAX: u32 = 1024;

#[derive(Debug)]
pub(super) struct Environment {
    // Dropped first: its transaction keeps the environment open.
    pub(super) view: View,
    pub(super) env: Env<WithoutTls>,
    pub(super) rows: Table,
    pub(super) messages: Table,
    pub(super) removed: Table,
    pub(super) unfinished: Table,
    pub(super) kept: Table,
    pub(super) meta: Table,
    store_id: [u8; 16],
    dir: PathBuf,
    /// An artificial delay for each sync.
    sync_delay: Duration,
    /// Size of the journal's segments.
    pub(super) segment_bytes: u32,
    /// Every read transaction must begin here.
    pub(super) readers: Readers,
    /// Held while waiting for the write lock. LMDB's lock is not fair, so a checkpoint would
    /// otherwise retake it immediately after each commit.
    next_writer: Mutex<()>,
    // Released last: the environment is closed by then.
    _lock: DirLock,
}

impl Environment {
    /// Locks `dir`, checks the file's pages and format, and opens or creates the tables.
    pub(super) fn open(dir: &Path, options: StoreOptions) -> Result<Self, StoreError> {
        let StoreOptions { map_bytes, sync_delay, segment_bytes, .. } = options;
        let lock = DirLock::take(dir)?;
        let fail = |error| lmdb_error(dir, error);
        refuse_damaged(dir)?;
        let env = address_space::largest(map_bytes, |map_bytes| {
            let mut options = EnvOpenOptions::new().read_txn_without_tls();
            options.map_size(map_bytes).max_dbs(8).max_readers(READERS_MAX);
            #[expect(
                unsafe_code,
                reason = "the map is sound while nobody else changes the file; the lock sees to \
                    that"
            )]
            unsafe {
                options.open(dir)
            }
        });
        let env = env.map_err(fail)?;
        refuse_newer(dir, &env)?;

        let txn = env.write_txn().map_err(fail)?;
        let tables = env.create_databases_and_commit(txn, |opener, txn| {
            let mut table = |name| opener.create_database::<Bytes, Bytes>(txn, Some(name));
            let tables = [
                table(META)?,
                table(ROWS)?,
                table(MESSAGES)?,
                table(REMOVED)?,
                table(UNFINISHED)?,
                table(KEPT)?,
            ];
            let [meta, ..] = tables;
            if meta.get(txn, FORMAT_KEY)?.is_none() {
                sync_dirs(dir)?;
                let id: [u8; 16] = rand::random();
                put_sealed(meta, txn, FORMAT_KEY, &u32::from(Format::PREVIOUS.0).to_le_bytes())?;
                put_sealed(meta, txn, STORE_ID_KEY, &id)?;
                put_sealed(meta, txn, APPLIED_KEY, &applied_bytes(Applied::default()))?;
            }
            Ok(CommitOrAbort::<_, ()>::Commit(tables))
        });
        let [meta, rows, messages, removed, unfinished, kept] =
            tables.map_err(fail)?.unwrap_commit();
        let dir = dir.to_owned();
        let store_id = [0; 16];
        let readers = Readers::default();
        let view = View::default();
        let mut environment = Self {
            view,
            env,
            rows,
            messages,
            removed,
            unfinished,
            kept,
            meta,
            store_id,
            dir,
            sync_delay,
            segment_bytes,
            readers,
            next_writer: Mutex::default(),
            _lock: lock,
        };
        let txn = environment.read()?;
        let store_id = environment.meta(&txn, STORE_ID_KEY)?;
        drop(txn);
        environment.store_id = store_id;
        Ok(environment)
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn store_id(&self) -> [u8; 16] {
        self.store_id
    }

    /// Reads the last journal entry that the store includes.
    pub(super) fn applied(&self, txn: &RoTxn<'_>) -> Result<Applied, StoreError> {
        self.meta(txn, APPLIED_KEY).map(applied_from)
    }

    /// Records the last journal entry that the store includes.
    pub(super) fn put_applied(
        &self,
        txn: &mut RwTxn<'_>,
        applied: Applied,
    ) -> Result<(), StoreError> {
        put_sealed(self.meta, txn, APPLIED_KEY, &applied_bytes(applied)).map_err(|e| self.fail(e))
    }

    /// Returns whether the store has ever had a journal.
    pub(super) fn has_journal(&self, txn: &RoTxn<'_>) -> Result<bool, StoreError> {
        self.meta.get(txn, JOURNAL_KEY).map(|row| row.is_some()).map_err(|error| self.fail(error))
    }

    /// Records that the store has a journal.
    pub(super) fn put_journal(&self, txn: &mut RwTxn<'_>) -> Result<(), StoreError> {
        put_sealed(self.meta, txn, JOURNAL_KEY, &[]).map_err(|error| self.fail(error))
    }

    /// Makes this the store of an existing journal.
    pub(super) fn adopt_journal(&mut self, store_id: [u8; 16]) -> Result<(), StoreError> {
        let mut txn = self.write()?;
        put_sealed(self.meta, &mut txn, STORE_ID_KEY, &store_id)
            .map_err(|error| self.fail(error))?;
        self.put_journal(&mut txn)?;
        self.commit(txn)?;
        self.store_id = store_id;
        Ok(())
    }

    /// Reads the format of the directory.
    pub(super) fn format(&self, txn: &RoTxn<'_>) -> Result<Format, StoreError> {
        let number = u32::from_le_bytes(self.meta(txn, FORMAT_KEY)?);
        Ok(u8::try_from(number).map_or(Format::NEWEST, Format))
    }

    /// Stores the format of the directory, unless it has a newer one.
    pub(super) fn raise_format(
        &self,
        txn: &mut RwTxn<'_>,
        format: Format,
    ) -> Result<(), StoreError> {
        if format <= self.format(txn)? {
            return Ok(());
        }
        let fail = |error| self.fail(error);
        self.meta.delete(txn, FORMAT_BESIDES_KEY).map_err(fail)?;
        put_sealed(self.meta, txn, FORMAT_KEY, &u32::from(format.0).to_le_bytes()).map_err(fail)
    }

    /// Raises the format of the directory to that of its rows.
    pub(super) fn follow_format_row(&self, txn: &mut RwTxn<'_>) -> Result<(), StoreError> {
        let sealed = self.rows.get(txn, Format::ROW).map_err(|error| self.fail(error))?;
        match sealed.and_then(|sealed| unseal(Format::ROW, sealed)) {
            Some(&[number]) => self.raise_format(txn, Format(number)),
            _ => Ok(()),
        }
    }

    /// All tables.
    pub(super) fn tables(&self) -> [Table; 6] {
        [self.meta, self.rows, self.messages, self.removed, self.unfinished, self.kept]
    }

    /// Begins a read transaction.
    pub(super) fn read(&self) -> Result<Reading<'_>, StoreError> {
        self.readers.begin(|| self.env.read_txn()).map_err(|error| self.fail(error))
    }

    /// A read transaction that may outlive the call.
    pub(super) fn read_owned(&self) -> Result<Reading<'static>, StoreError> {
        self.readers.begin(|| self.env.clone().static_read_txn()).map_err(|error| self.fail(error))
    }

    /// Begins the write transaction, waiting for any other writer.
    pub(super) fn write(&self) -> Result<RwTxn<'_>, StoreError> {
        let _next = self.next_writer.lock().unwrap_or_else(PoisonError::into_inner);
        self.env.write_txn().map_err(|error| self.fail(error))
    }

    /// Commits a transaction durably. LMDB syncs twice: first the data, then the meta page.
    pub(super) fn commit(&self, txn: RwTxn<'_>) -> Result<(), StoreError> {
        wait(2 * self.sync_delay);
        let committed = txn.commit();
        self.view.close(|| committed.map_err(|error| self.fail(error)))
    }

    /// Converts an LMDB error, adding the store's path.
    pub(super) fn fail(&self, error: heed::Error) -> StoreError {
        lmdb_error(&self.dir, error)
    }

    /// Reads and verifies a fixed-size row of the table `meta`.
    pub(super) fn meta<const N: usize>(
        &self,
        txn: &RoTxn<'_>,
        key: &'static [u8],
    ) -> Result<[u8; N], StoreError> {
        read_meta(&self.dir, self.meta, txn, key)
    }
}

/// Returns whether LMDB's file is missing or empty. A copy to a full disk or a power loss can leave
/// an empty file.
pub fn is_missing_or_empty(file: &Path) -> bool {
    std::fs::metadata(file).map_or(true, |file| file.len() == 0)
}

/// Makes the names of new files and directories durable, because LMDB syncs only contents. A
/// journal whose store had vanished could not be told from another store's journal.
fn sync_dirs(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()?;
    for above in dir.canonicalize()?.ancestors().skip(1).take(2) {
        // An unreadable parent directory was not created by this process.
        if let Ok(above) = File::open(above) {
            above.sync_all()?;
        }
    }
    Ok(())
}

/// Refuses a file that could crash LMDB.
fn refuse_damaged(dir: &Path) -> Result<(), StoreError> {
    let path = dir.join(FILE);
    match pages::check(&path) {
        Ok(None) => Ok(()),
        Ok(Some(defect)) => Err(StoreError::Damaged { path, defect }),
        Err(source) => Err(denied(&path, "read", source)),
    }
}

/// Refuses a store that a newer program wrote, before anything of it is touched.
fn refuse_newer(dir: &Path, env: &Env<WithoutTls>) -> Result<(), StoreError> {
    let fail = |error| lmdb_error(dir, error);
    let txn = env.read_txn().map_err(fail)?;
    let meta: Option<Table> = env
        .open_databases_and_commit(txn, |opener, txn| {
            opener.open_database(txn, Some(META)).map(CommitOrAbort::<_, ()>::Commit)
        })
        .map_err(fail)?
        .unwrap_commit();
    let Some(meta) = meta else {
        return Ok(());
    };

    let txn = env.read_txn().map_err(fail)?;
    let found = u32::from_le_bytes(read_meta(dir, meta, &txn, FORMAT_KEY)?);
    if found > NEWEST_FORMAT {
        return Err(StoreError::NewerFormat {
            path: dir.to_owned(),
            found,
            supported: NEWEST_FORMAT,
        });
    }
    Ok(())
}

fn read_meta<const N: usize>(
    dir: &Path,
    meta: Table,
    txn: &RoTxn<'_>,
    key: &'static [u8],
) -> Result<[u8; N], StoreError> {
    let sealed = meta.get(txn, key).map_err(|error| lmdb_error(dir, error))?;
    sealed
        .and_then(|sealed| unseal(key, sealed))
        .and_then(|value| value.try_into().ok())
        .ok_or_else(|| StoreError::CorruptRow { table: META, key: key.to_owned() })
}

pub(super) const APPLIED_BYTES: usize = 20;

fn applied_bytes(applied: Applied) -> [u8; APPLIED_BYTES] {
    let mut bytes = [0; APPLIED_BYTES];
    bytes[..8].copy_from_slice(&applied.term.to_le_bytes());
    bytes[8..16].copy_from_slice(&applied.index.to_le_bytes());
    bytes[16..].copy_from_slice(&applied.crc.to_le_bytes());
    bytes
}

pub(super) fn applied_from(bytes: [u8; APPLIED_BYTES]) -> Applied {
    let (term, rest) = bytes.split_first_chunk().expect("20 bytes hold 8");
    let (index, crc) = rest.split_first_chunk().expect("12 bytes hold 8");
    Applied {
        term: u64::from_le_bytes(*term),
        index: u64::from_le_bytes(*index),
        crc: u32::from_le_bytes(crc.try_into().expect("4 bytes are left")),
    }
}

/// Writes a value followed by its checksum.
pub(super) fn put_sealed(
    table: Database<'_, Bytes, Bytes>,
    txn: &mut RwTxn<'_>,
    key: &[u8],
    value: &[u8],
) -> heed::Result<()> {
    use io::Write as _;
    let crc = crc32c::crc32c_append(crc32c::crc32c(key), value);
    table.put_reserved(txn, key, value.len() + 4, |space| {
        space.write_all(value)?;
        space.write_all(&crc.to_le_bytes())
    })
}

/// Verifies and strips a value's checksum. Returns `None` if it does not match.
pub(super) fn unseal<'a>(key: &[u8], sealed: &'a [u8]) -> Option<&'a [u8]> {
    let (value, crc) = sealed.split_last_chunk::<4>()?;
    let expected = crc32c::crc32c_append(crc32c::crc32c(key), value);
    (u32::from_le_bytes(*crc) == expected).then_some(value)
}

/// Converts an LMDB error, recognising a full map, a full disk and missing permissions.
fn lmdb_error(dir: &Path, error: heed::Error) -> StoreError {
    let path = dir.to_owned();
    let full = |detail: &str| StoreError::Full { path: path.clone(), detail: detail.to_owned() };
    match error {
        heed::Error::Mdb(MdbError::MapFull) => full("the LMDB map is full"),
        heed::Error::Io(error) if is_no_space(dir, &error) => full("the disk is full"),
        heed::Error::Io(error) => denied(dir, "use the store in", error),
        error => StoreError::Lmdb { path, message: error.to_string() },
    }
}

/// Returns whether an I/O error was caused by a full disk.
fn is_no_space(dir: &Path, error: &io::Error) -> bool {
    const NEXT_TO_NOTHING: u64 = 1024 * 1024;
    // LMDB reports a partial write to a full disk as a generic I/O error.
    let cut_short = error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error());
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
        || cut_short
            && rustix::fs::statvfs(dir)
                .is_ok_and(|disk| disk.f_bavail * disk.f_frsize < NEXT_TO_NOTHING)
}
