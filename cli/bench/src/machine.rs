//! Machine baselines, measured in the same run as the broker: appends with fdatasync, and a bare
//! TCP ping-pong.
//!
//! The appends overwrite an existing file, as the journal does with recycled segments, because
//! extending a file costs the file system a second flush. This module does not depend on the
//! broker.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use tempfile::NamedTempFile;

use crate::cores::Cores;
use crate::latency::Latency;
use crate::load::Pace;

/// The numbers of messages per append that the report shows.
pub(crate) const BATCHES: [usize; 4] = [1, 16, 256, 1_024];

/// The name of the measurements of [`Probe::appends_when_due`].
pub(crate) const AT_RATE: &str = "machine.append_at_rate";

/// Size of the recycled file.
const FILE_BYTES: u64 = 64 << 20;

/// Size of one append when measuring disk throughput.
const LARGE_BYTES: usize = 4 << 20;

/// The results for one batch size. Each append is one write and one fdatasync.
pub(crate) struct Appends {
    pub(crate) batch: usize,
    pub(crate) per_second: f64,
    /// Latency of one append with its fdatasync.
    pub(crate) latency: Latency,
}

/// A recycled file to append to. It is removed on drop.
pub(crate) struct Probe {
    file: NamedTempFile,
    offset: u64,
    payload_bytes: usize,
    /// The delay added to each sync.
    disk_delay: Duration,
}

impl Probe {
    /// Creates the file in `directory`, which should be on the broker's disk.
    pub(crate) fn new(
        directory: &Path,
        payload_bytes: usize,
        disk_delay: Duration,
    ) -> io::Result<Probe> {
        let file = tempfile::Builder::new().prefix("qwerq-bench-probe-").tempfile_in(directory)?;
        let block = vec![0x5a; 1 << 20];
        for offset in (0..FILE_BYTES).step_by(block.len()) {
            file.as_file().write_all_at(&block, offset)?;
        }
        file.as_file().sync_all()?;
        Ok(Probe { file, offset: 0, payload_bytes, disk_delay })
    }

    /// Appends batches of `batch` messages for about `time`.
    pub(crate) fn appends(&mut self, batch: usize, time: Duration) -> io::Result<Appends> {
        let mut block = vec![0; batch * self.payload_bytes];
        let mut latency = Latency::new();
        let started = Instant::now();
        let mut last = started;
        let mut count = 0_u32;
        while last - started < time {
            // Vary the bytes, in case the disk deduplicates writes.
            block[0] = count.to_le_bytes()[0];
            self.append(&block)?;
            let now = Instant::now();
            latency.record(now - last);
            last = now;
            count += 1;
        }
        let messages = f64::from(count) * batch as f64;
        Ok(Appends { batch, per_second: messages / (last - started).as_secs_f64(), latency })
    }

    /// Appends all due messages with one write and one sync, until the run ends. Returns each
    /// message's latency from due to synced.
    pub(crate) fn appends_when_due(&mut self, mut pace: Pace) -> io::Result<Latency> {
        let max = (LARGE_BYTES / self.payload_bytes).max(1);
        let block = vec![0x5a; max * self.payload_bytes];
        let mut latency = Latency::new();
        while let count @ 1.. = pace.due_blocking(max as u64) {
            self.append(
                &block[..usize::try_from(count).expect("at most `max`") * self.payload_bytes],
            )?;
            let synced = Instant::now();
            for n in pace.sent - count..pace.sent {
                latency.record(synced.saturating_duration_since(pace.due_at(n)));
            }
        }
        Ok(latency)
    }

    /// Writes and syncs.
    pub(crate) fn append(&mut self, block: &[u8]) -> io::Result<()> {
        let length = u64::try_from(block.len()).expect("a block fits in memory");
        if self.offset + length > FILE_BYTES {
            self.offset = 0;
        }
        self.file.as_file().write_all_at(block, self.offset)?;
        self.offset += length;
        if !self.disk_delay.is_zero() {
            std::thread::sleep(self.disk_delay);
        }
        self.file.as_file().sync_data()
    }
}

/// Returns the disk's throughput in bytes per second, for large appends that are each synced.
pub(crate) fn sequential_write(
    directory: &Path,
    disk_delay: Duration,
    time: Duration,
) -> io::Result<f64> {
    let appends = Probe::new(directory, LARGE_BYTES, disk_delay)?.appends(1, time)?;
    Ok(appends.per_second * LARGE_BYTES as f64)
}

/// Round trips of `payload_bytes` between the bench's core and the broker's, one at a time.
pub(crate) fn ping_pong(cores: Cores, payload_bytes: usize, time: Duration) -> io::Result<Latency> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let echo = cores.on_broker_core(|| {
        std::thread::spawn(move || -> io::Result<()> {
            let (mut stream, _) = listener.accept()?;
            stream.set_nodelay(true)?;
            let mut buffer = vec![0; payload_bytes];
            while stream.read_exact(&mut buffer).is_ok() {
                stream.write_all(&buffer)?;
            }
            Ok(())
        })
    });
    let mut stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    let mut buffer = vec![0; payload_bytes];
    let mut latency = Latency::new();
    let started = Instant::now();
    let mut last = started;
    while last - started < time {
        stream.write_all(&buffer)?;
        stream.read_exact(&mut buffer)?;
        let now = Instant::now();
        latency.record(now - last);
        last = now;
    }

    drop(stream);
    echo.join().map_err(|_| io::Error::other("the echo thread panicked"))??;
    Ok(latency)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_probe_wraps_around_and_leaves_nothing_behind() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut probe = Probe::new(directory.path(), 256, Duration::ZERO).expect("a probe");
        probe.offset = FILE_BYTES - 100;
        probe.append(&[1; 256]).expect("an append");
        assert_eq!(probe.offset, 256);
        let appends = probe.appends(16, Duration::ZERO).expect("appends");
        assert_eq!(appends.batch, 16);
        drop(probe);
        assert_eq!(std::fs::read_dir(directory.path()).expect("a directory").count(), 0);
    }

    #[test]
    fn the_ping_pong_records_a_positive_latency() {
        let latency = ping_pong(Cores::Shared, 16, Duration::from_millis(5)).expect("a ping-pong");
        assert!(latency.count() > 0);
        assert!(latency.p50_us() > 0.0);
    }
}
