//! The file `history` in the data directory. A graceful shutdown writes it, and startup reads
//! it.
//!
//! Nothing else reads it, and nothing depends on it. So it is not synced, and a file that is not
//! valid is ignored. All numbers are little-endian:
//!
//! ```text
//! file    "QWERQHIS", version: u32, the broker's series, count: u32, (queue id: u32, series)*, count: u32, mark*, CRC-32C of all that: u32, times?
//! series  created at: u64, the hour, the week; each is: first step: u64, count: u32, (backlog, wait, published, acked, failed: u32)*
//! mark    at: u64, kind: u32, queue id: u64 (all ones: none), client: u32, more: u32, length: u32, text
//! times   for each step above its handler_ms: u32, CRC-32C of the whole file: u32
//! ```
//!
//! An older file ends before the times.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use crc32c::{Crc32cReader, Crc32cWriter};
use qwerq_core::QueueId;
use qwerq_storage::system::private;

use super::marks::{Kind, MARKS_MAX, Mark, TEXT_BYTES_MAX};
use super::series::{HOUR, Ring, Scale, Series, Step, WEEK};
use super::{History, QUEUES_MAX};

pub(super) const NAME: &str = "history";

const MAGIC: [u8; 8] = *b"QWERQHIS";
const VERSION: u32 = 1;

/// The encoded size of a step.
const STEP_BYTES: usize = 5 * size_of::<u32>();

/// The history of a shard that has ended.
pub(crate) struct Unsaved {
    path: PathBuf,
    history: Box<History>,
}

impl Unsaved {
    pub(super) fn new(path: PathBuf, history: History) -> Unsaved {
        Unsaved { path, history: Box::new(history) }
    }

    /// Replaces the file. On failure, it keeps the old file and logs a warning.
    pub(crate) fn save(self) {
        let new = self.path.with_extension("new");
        let written =
            private::create_file(&new).and_then(|file| write(&self.history, BufWriter::new(file)));
        if let Err(error) = written.and_then(|()| fs::rename(&new, &self.path)) {
            tracing::warn!(%error, path = %self.path.display(), "cannot save the metrics history; no message is affected");
            // Free the space, in case the disk is full.
            let _ = fs::remove_file(&new);
        }
    }
}

/// Loads the history. Returns an empty one if the file is missing or invalid.
pub(super) fn load(path: &Path) -> History {
    File::open(path).and_then(|file| read(BufReader::new(file))).unwrap_or_else(|error| {
        if error.kind() != ErrorKind::NotFound {
            let why = if error.kind() == ErrorKind::UnexpectedEof {
                "it is cut off".to_owned()
            } else {
                error.to_string()
            };
            tracing::warn!(why, path = %path.display(), "cannot read the metrics history, so it \
                starts empty; no message is affected");
        }
        History::default()
    })
}

pub(super) fn write(history: &History, file: impl Write) -> io::Result<()> {
    let mut file = Crc32cWriter::new(file);
    let mut out = MAGIC.to_vec();
    out.put_u32_le(VERSION);
    put_series(&mut out, &history.broker);
    put_count(&mut out, history.queues.len());
    #[expect(clippy::iter_over_hash_type, reason = "the series are loaded into a map")]
    for (queue, series) in &history.queues {
        out.put_u32_le(queue.0);
        put_series(&mut out, series);
        file.write_all(&out)?;
        out.clear();
    }

    put_count(&mut out, history.marks.0.len());
    for mark in &history.marks.0 {
        put_mark(&mut out, mark);
    }
    file.write_all(&out)?;
    let checksum = file.crc32c();
    file.write_all(&checksum.to_le_bytes())?;
    for series in [&history.broker].into_iter().chain(history.queues.values()) {
        out.clear();
        series
            .hour
            .steps
            .iter()
            .chain(&series.week.steps)
            .for_each(|step| out.put_u32_le(step.handler_ms));
        file.write_all(&out)?;
    }

    let checksum = file.crc32c();
    file.write_all(&checksum.to_le_bytes())?;
    file.flush()
}

fn put_count(out: &mut Vec<u8>, count: usize) {
    out.put_u32_le(u32::try_from(count).expect("all lists are short"));
}

fn put_series(out: &mut Vec<u8>, series: &Series) {
    out.put_u64_le(series.created_at);
    for ring in [&series.hour, &series.week] {
        out.put_u64_le(ring.first);
        put_count(out, ring.steps.len());
        for &Step { backlog, wait, published, acked, failed, .. } in &ring.steps {
            for value in [backlog, wait, published, acked, failed] {
                out.put_u32_le(value);
            }
        }
    }
}

fn put_mark(out: &mut Vec<u8>, mark: &Mark) {
    out.put_u64_le(mark.at);
    out.put_u32_le(mark.kind as u32);
    out.put_u64_le(mark.queue.map_or(u64::MAX, |queue| queue.0.into()));
    out.put_u32_le(mark.client);
    out.put_u32_le(mark.more);
    put_count(out, mark.text.len());
    out.put_slice(mark.text.as_bytes());
}

pub(super) fn read(file: impl Read) -> io::Result<History> {
    let mut input = Input(Crc32cReader::new(file));
    if input.bytes(MAGIC.len())? != MAGIC {
        return Err(damaged());
    }
    if input.u32()? != VERSION {
        return Err(io::Error::other("a newer version of the broker has written it"));
    }

    let mut history = History { broker: input.series()?, ..History::default() };
    let mut queues = Vec::new();
    for _ in 0..input.count(QUEUES_MAX)? {
        queues.push((QueueId(input.u32()?), input.series()?));
    }

    for _ in 0..input.count(MARKS_MAX)? {
        history.marks.0.push(input.mark()?);
    }
    input.checksum()?;
    let series =
        [&mut history.broker].into_iter().chain(queues.iter_mut().map(|(_, series)| series));
    input.handler_times(
        series
            .flat_map(|series| series.hour.steps.iter_mut().chain(&mut series.week.steps))
            .collect(),
    )?;
    history.queues.extend(queues);
    Ok(history)
}

fn damaged() -> io::Error {
    io::Error::other("it is damaged")
}

struct Input<R: Read>(Crc32cReader<R>);

impl<R: Read> Input<R> {
    fn bytes(&mut self, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.0.read_exact(&mut bytes).map(|()| bytes)
    }

    fn u32(&mut self) -> io::Result<u32> {
        Ok(self.bytes(4)?.as_slice().get_u32_le())
    }

    fn u64(&mut self) -> io::Result<u64> {
        Ok(self.bytes(8)?.as_slice().get_u64_le())
    }

    fn count(&mut self, max: usize) -> io::Result<usize> {
        usize::try_from(self.u32()?).ok().filter(|count| *count <= max).ok_or_else(damaged)
    }

    fn checksum(&mut self) -> io::Result<()> {
        let checksum = self.0.crc32c();
        if self.u32()? == checksum { Ok(()) } else { Err(damaged()) }
    }

    fn handler_times(&mut self, steps: Vec<&mut Step>) -> io::Result<()> {
        let mut times = Vec::new();
        if self.0.by_ref().take((steps.len() * size_of::<u32>()) as u64).read_to_end(&mut times)?
            == 0
        {
            return Ok(());
        }
        for (step, time) in steps.into_iter().zip(times.as_chunks().0) {
            step.handler_ms = u32::from_le_bytes(*time);
        }
        self.checksum()
    }

    fn series(&mut self) -> io::Result<Series> {
        Ok(Series {
            created_at: self.u64()?,
            hour: self.ring(HOUR)?,
            week: self.ring(WEEK)?,
            last: Step::default(),
        })
    }

    fn ring(&mut self, scale: Scale) -> io::Result<Ring> {
        let first = self.u64()?;
        let count = self.count(scale.places())?;
        let step = |bytes: &[u8; STEP_BYTES]| {
            let mut bytes = &bytes[..];
            let [backlog, wait, published, acked, failed] =
                std::array::from_fn(|_| bytes.get_u32_le());
            Step { backlog, wait, published, acked, failed, handler_ms: 0 }
        };
        Ok(Ring {
            first,
            steps: self.bytes(count * STEP_BYTES)?.as_chunks().0.iter().map(step).collect(),
        })
    }

    fn mark(&mut self) -> io::Result<Mark> {
        let at = self.u64()?;
        let kind = Kind::ALL[self.count(Kind::ALL.len() - 1)?];
        let queue = u32::try_from(self.u64()?).ok().map(QueueId);
        let client = self.u32()?;
        let more = self.u32()?;
        let length = self.count(TEXT_BYTES_MAX)?;
        let text = String::from_utf8(self.bytes(length)?).map_err(|_| damaged())?;
        Ok(Mark { at, kind, queue, client, more, text: text.into() })
    }
}
