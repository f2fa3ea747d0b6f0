//! Tests how recovery handles specific kinds of damage, and unusual directories.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use qwerq_storage::files::{DiskFiles, File, Files};
use qwerq_storage::journal::{
    Applied, Batch, Durability, Journal, JournalError, Options, Position, Syncer,
};

use crate::sim::{Failure, SimFiles};

const STORE: u128 = 0x5702e;
const HEADER: usize = 512;

fn options(durability: Durability) -> Options {
    Options { segment_bytes: 4_096, durability, ..Options::new(STORE) }
}

/// Opens after `after`; returns the payloads replayed, as text.
fn open(
    disk: &SimFiles,
    options: Options,
    after: Applied,
) -> Result<(Journal<SimFiles>, Vec<String>), JournalError> {
    let mut replayed = Vec::new();
    let journal = Journal::open(disk.clone(), options, after, &mut |record| {
        replayed.push(String::from_utf8(record.payload.to_vec())?);
        Ok(())
    })?;
    Ok((journal, replayed))
}

fn fresh(disk: &SimFiles, durability: Durability) -> Journal<SimFiles> {
    let (journal, replayed) = open(disk, options(durability), Applied::default()).unwrap();
    assert!(replayed.is_empty());
    journal
}

fn reopen(disk: &SimFiles) -> Result<Vec<String>, JournalError> {
    let opened = open(disk, options(Durability::Fsync), Applied::default())?;
    Ok(opened.1)
}

/// Appends one batch; returns where it starts.
fn append(journal: &mut Journal<SimFiles>, payloads: &[&str]) -> u32 {
    journal.append(batch(payloads)).unwrap().base
}

fn batch(payloads: &[&str]) -> Batch {
    let mut batch = Batch::new();
    for payload in payloads {
        batch.begin_record(1, 1);
        batch.buffer().extend_from_slice(payload.as_bytes());
        batch.end_record();
    }
    batch
}

fn flip(disk: &SimFiles, file: &str, byte: usize) {
    disk.damage(file, |bytes| bytes[byte] ^= 0x10);
}

/// Flips two bits of a byte, which recovery cannot correct.
fn corrupt(disk: &SimFiles, file: &str, byte: usize) {
    disk.damage(file, |bytes| bytes[byte] ^= 0x11);
}

#[test]
fn a_pipelined_batch_is_durable_only_after_its_sync() {
    let disk = SimFiles::new(0);
    let is_durable = |text| String::from_utf8_lossy(&disk.durable_bytes()).contains(text);
    let mut journal = fresh(&disk, Durability::Fsync);
    append(&mut journal, &["first"]);
    let (_, sync) = journal.append_pipelined(batch(&["second"])).unwrap();
    assert!(is_durable("first") && !is_durable("second"));

    sync.run().unwrap();
    assert!(is_durable("second"));
}

#[test]
fn a_damaged_last_batch_is_dropped_as_a_torn_tail() {
    let written = SimFiles::new(0);
    let mut journal = fresh(&written, Durability::Fsync);
    append(&mut journal, &["a", "b"]);
    let second = append(&mut journal, &["c", "some more bytes"]) as usize;
    let contents = written.contents("0001.seg");
    let end = second + batch(&["c", "some more bytes"]).len();
    for byte in second..end {
        for is_cut in [false, true] {
            let disk = SimFiles::new(1);
            drop(fresh(&disk, Durability::Fsync));
            disk.damage("0001.seg", |bytes| {
                bytes.clone_from(&contents);
                match is_cut {
                    true => bytes[byte..].fill(0),
                    false => bytes[byte] ^= 0x11,
                }
            });
            let replayed = reopen(&disk).unwrap();

            // Cutting zeros off changes nothing.
            let is_whole = disk.contents("0001.seg")[second..end] == contents[second..end];
            let expected: &[_] = match is_whole {
                true => &["a", "b", "c", "some more bytes"],
                false => &["a", "b"],
            };
            assert_eq!(replayed, expected, "byte {byte}");

            // The torn batch is gone permanently, and its space is reused.
            let (mut journal, _) =
                open(&disk, options(Durability::Fsync), Applied::default()).unwrap();
            append(&mut journal, &["d"]);
            drop(journal);
            assert_eq!(reopen(&disk).unwrap().last().unwrap(), "d");
        }
    }
}

#[test]
fn one_flipped_bit_in_the_last_batch_is_corrected() {
    let written = SimFiles::new(0);
    let mut journal = fresh(&written, Durability::Fsync);
    append(&mut journal, &["a", "b"]);
    let second = append(&mut journal, &["c", "some more bytes"]) as usize;
    drop(journal);
    let contents = written.contents("0001.seg");
    let end = second + batch(&["c", "some more bytes"]).len();
    for bit in second * 8..end * 8 {
        let disk = SimFiles::new(1);
        drop(fresh(&disk, Durability::Fsync));
        disk.damage("0001.seg", |bytes| {
            bytes.clone_from(&contents);
            bytes[bit / 8] ^= 1 << (bit % 8);
        });
        let (journal, replayed) =
            open(&disk, options(Durability::Fsync), Applied::default()).unwrap();
        assert_eq!(replayed, ["a", "b", "c", "some more bytes"], "bit {bit}");
        assert!(journal.last_shutdown().mended);
        drop(journal);
        assert!(disk.contents("0001.seg") == contents, "bit {bit} is right on the disk, too");
    }
}

#[test]
fn a_torn_tail_is_reported_once() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Fsync);
    append(&mut journal, &["a"]);
    let last = append(&mut journal, &["b", "c"]);
    drop(journal);

    // The batch's header has 64 bytes, with its length at byte 12. Each record has 18, and 4 bytes
    // of padding follow.
    for (lost, records, unreadable_bytes) in
        [(0..4, 2, 4), (12..16, 2, 0), (64..68, 0, 40), (82..100, 1, 22)]
    {
        let copy = disk.contents("0001.seg");
        disk.damage("0001.seg", |bytes| bytes[last as usize..][lost.clone()].fill(0));
        let (journal, replayed) =
            open(&disk, options(Durability::Fsync), Applied::default()).unwrap();
        assert_eq!(replayed, ["a"]);
        assert_eq!(journal.last_shutdown().was_clean, Some(false));

        let unread = journal.last_shutdown().unread.as_ref().unwrap();
        assert_eq!(
            (unread.file.as_str(), unread.offset),
            ("journal/0001.seg", last),
            "bytes {lost:?}"
        );
        assert_eq!(
            (unread.records.len(), unread.unreadable_bytes),
            (records, unreadable_bytes),
            "bytes {lost:?}"
        );

        drop(journal);
        assert_eq!(
            open(&disk, options(Durability::Fsync), Applied::default())
                .unwrap()
                .0
                .last_shutdown()
                .unread,
            None,
            "it is told once"
        );
        disk.damage("0001.seg", |bytes| *bytes = copy);
    }
}

#[test]
fn a_damaged_last_batch_after_a_clean_close_is_refused() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Interval);
    append(&mut journal, &["a"]);
    let last = append(&mut journal, &["b", "c"]);
    journal.close().unwrap();
    drop(journal);
    let (mut journal, _) = open(&disk, options(Durability::Fsync), Applied::default()).unwrap();
    assert_eq!(
        (journal.last_shutdown().was_clean, &journal.last_shutdown().unread),
        (Some(true), &None)
    );

    journal.close().unwrap();
    drop(journal);
    corrupt(&disk, "0001.seg", last as usize + 90);
    let error = reopen(&disk).unwrap_err();
    let JournalError::EndsEarly { file, offset, kept, reached, .. } = &error else {
        panic!("{error}")
    };
    assert_eq!((file.as_str(), *offset, *kept, *reached), ("journal/0001.seg", last, 1, 3));
    assert!(error.is_damage() && error.to_string().contains("qwer-q doctor"), "{error}");
}

#[test]
fn a_truncated_segment_is_refused() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Fsync);
    let filler = "x".repeat(1_500);
    for _ in 0..5 {
        append(&mut journal, &[&filler]);
    }

    drop(journal);
    for file in ["0001.seg", "0002.seg", "0003.seg"] {
        let whole = disk.contents(file);
        assert_eq!(whole.len(), 4_096, "{file}");
        for length in [4_095, 2_000, 512, 0] {
            disk.damage(file, |bytes| bytes.truncate(length));
            let error = reopen(&disk).unwrap_err();
            assert!(error.is_damage(), "{file}, {length} bytes: {error}");
            if length >= HEADER {
                assert!(
                    matches!(&error, JournalError::Cut { file: named, .. } if named.ends_with(file)),
                    "{error}"
                );
            }
            disk.damage(file, |bytes| bytes.clone_from(&whole));
        }
    }
    assert_eq!(reopen(&disk).unwrap().len(), 5);
}

#[test]
fn a_damaged_synced_batch_is_refused_with_its_offset() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Fsync);
    append(&mut journal, &["a"]);
    let broken = append(&mut journal, &["b"]);
    let later = append(&mut journal, &["c"]);
    drop(journal);
    let whole = disk.contents("0001.seg");
    for byte in broken..later {
        flip(&disk, "0001.seg", byte as usize);
        let before = disk.contents("0001.seg");
        let error = reopen(&disk).unwrap_err();
        let text = error.to_string();
        let JournalError::Corrupt { file, offset, proof_offset, kept, .. } = error else {
            panic!("{text}");
        };
        assert_eq!(file, "journal/0001.seg");
        assert_eq!((offset, proof_offset, kept), (broken, later, 1));
        assert!(text.starts_with("journal/0001.seg is corrupt at byte 600:"), "{text}");
        assert_eq!(disk.contents("0001.seg"), before, "a refusal changes nothing");
        flip(&disk, "0001.seg", byte as usize);
    }
    assert_eq!(disk.contents("0001.seg"), whole);
    assert_eq!(reopen(&disk).unwrap(), ["a", "b", "c"]);
}

#[test]
fn a_damaged_unsynced_batch_is_dropped_with_all_later_ones() {
    for durability in [Durability::Interval, Durability::None] {
        let disk = SimFiles::new(0);
        let mut journal = fresh(&disk, durability);
        append(&mut journal, &["a"]);
        let broken = append(&mut journal, &["b"]);
        append(&mut journal, &["c"]);
        drop(journal);
        corrupt(&disk, "0001.seg", broken as usize + 70);
        assert_eq!(reopen(&disk).unwrap(), ["a"]);
        // The new batch is identical to the lost one, but the batch that followed it must not
        // reappear.
        let (mut journal, _) = open(&disk, options(durability), Applied::default()).unwrap();
        append(&mut journal, &["b"]);
        drop(journal);
        assert_eq!(reopen(&disk).unwrap(), ["a", "b"]);
    }
}

#[test]
fn the_timer_the_checkpoint_and_the_stop_sync_through_handles_of_their_own() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Interval);
    while journal.segment() < 3 {
        append(&mut journal, &["a"]);
    }
    disk.synced_through();
    for syncer in [Syncer::Timer, Syncer::Checkpoint] {
        journal.sync_job(syncer).unwrap().run().unwrap();
    }
    journal.close().unwrap();
    let handles = disk.synced_through();
    assert!(
        handles.len() >= 9 && BTreeSet::from_iter(&handles).len() == handles.len(),
        "{handles:?}"
    );
}

#[test]
fn each_syncer_sees_a_write_failure_that_another_handle_has_reported() {
    for syncer in [Syncer::Timer, Syncer::Checkpoint] {
        let disk = SimFiles::new(0);
        let mut journal = fresh(&disk, Durability::Interval);
        append(&mut journal, &["a"]);
        disk.arm(0, Failure::Sync);
        assert!(disk.open("0001.seg").unwrap().sync_data().is_err());
        assert!(journal.sync_job(syncer).unwrap().run().is_err(), "{syncer:?}");
    }
}

#[test]
fn damage_before_an_interval_sync_is_refused_as_corruption() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Interval);
    let broken = append(&mut journal, &["a"]);
    let synced = journal.sync_job(Syncer::Timer).unwrap().run().unwrap();
    assert_eq!(synced.last, journal.last());
    journal.note_synced(synced);
    assert!(journal.sync_job(Syncer::Timer).is_none());
    append(&mut journal, &["b"]);
    drop(journal);
    flip(&disk, "0001.seg", broken as usize);
    assert!(matches!(reopen(&disk), Err(JournalError::Corrupt { offset: 512, .. })));
}

#[test]
fn a_damaged_segment_header_is_refused() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Fsync);
    let filler = "x".repeat(1_500);
    for _ in 0..3 {
        append(&mut journal, &[&filler]);
    }

    drop(journal);
    for file in ["0001.seg", "0002.seg"] {
        for byte in 0..HEADER {
            flip(&disk, file, byte);
            let error = reopen(&disk).unwrap_err();
            match file {
                // Without its first segment, the journal starts after the checkpoint.
                "0001.seg" => assert!(matches!(error, JournalError::Behind { .. }), "{error}"),
                _ => assert!(
                    matches!(&error, JournalError::Corrupt { file, offset: 0, .. } if file == "journal/0002.seg"),
                    "{error}"
                ),
            }
            flip(&disk, file, byte);
        }
    }
    assert_eq!(reopen(&disk).unwrap().len(), 3);
}

#[test]
fn no_flipped_bit_ever_yields_a_wrong_record() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Fsync);
    for payloads in [&["a", "b"][..], &["c"], &["d", "e", "f"]] {
        append(&mut journal, payloads);
    }

    drop(journal);
    let contents = disk.contents("0001.seg");
    let all = reopen(&disk).unwrap();
    for bit in 0..1_200 * 8 {
        let mut damaged = contents.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        disk.damage("0001.seg", |bytes| bytes.clone_from(&damaged));
        match reopen(&disk) {
            Ok(replayed) => assert!(all.starts_with(&replayed), "bit {bit}: {replayed:?}"),
            Err(error) => {
                assert!(matches!(error, JournalError::Corrupt { .. }), "bit {bit}: {error}")
            }
        }
    }
}

#[test]
fn stale_records_in_a_reused_segment_are_not_replayed() {
    const RECORD: usize = 17 + "life 0 record 0".len();
    let write = |journal: &mut Journal<SimFiles>, life: u32| {
        let payloads: Vec<_> = (0..4).map(|at| format!("life {life} record {at}")).collect();
        let payloads: Vec<_> = payloads.iter().map(String::as_str).collect();
        append(journal, &payloads) as usize
    };

    // Use batches of the same shape, so that an old record lies exactly where a torn one should be.
    let former = SimFiles::new(0);
    let base = write(&mut fresh(&former, Durability::Fsync), 1);
    let disk = SimFiles::new(0);
    assert_eq!(write(&mut fresh(&disk, Durability::Fsync), 2), base);

    let from = base + 64 + RECORD;
    for to in [from + RECORD, from + 2 * RECORD, from + 3 * RECORD] {
        let stale = former.contents("0001.seg");
        let whole = disk.contents("0001.seg");
        disk.damage("0001.seg", |bytes| bytes[from..to].copy_from_slice(&stale[from..to]));
        assert_eq!(reopen(&disk).unwrap(), [""; 0]);
        disk.damage("0001.seg", |bytes| bytes.clone_from(&whole));
    }
    assert_eq!(reopen(&disk).unwrap().len(), 4);
}

#[test]
fn a_batch_header_inside_a_payload_is_not_mistaken_for_a_batch() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Fsync);
    append(&mut journal, &["a"]);
    append(&mut journal, &["b"]);
    append(&mut journal, &["c"]);
    let copy = disk.contents("0001.seg")[HEADER..900].to_vec();
    let mut holder = Batch::new();
    holder.begin_record(1, 1);
    holder.buffer().extend_from_slice(&copy);
    holder.end_record();
    let place = journal.append(holder).unwrap().base as usize;
    drop(journal);
    corrupt(&disk, "0001.seg", place);
    assert_eq!(reopen(&disk).unwrap(), ["a", "b", "c"]);
}

#[test]
fn a_journal_of_another_store_is_refused() {
    let disk = SimFiles::new(0);
    drop(fresh(&disk, Durability::Fsync));
    let other = Options::new(STORE + 1);
    let error = open(&disk, other, Applied::default()).err().unwrap();
    assert!(matches!(error, JournalError::Foreign { found: STORE, .. }));
    assert!(error.to_string().contains("journal/0001.seg"));
}

#[test]
fn a_journal_that_does_not_match_the_store_is_refused() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Fsync);
    append(&mut journal, &["a", "b"]);
    append(&mut journal, &["c"]);
    let last = journal.last();
    drop(journal);
    let with = |change: fn(&mut Applied)| {
        let mut after = last;
        change(&mut after);
        open(&disk, options(Durability::Fsync), after).map(|(_, replayed)| replayed)
    };
    assert_eq!(with(|_| {}).unwrap(), [""; 0]);
    for (change, text) in [
        ((|after| after.index = 7) as fn(&mut Applied), "ends at index 3"),
        (|after| after.crc ^= 1, "holds another record at that index"),
        (|after| after.term = 9, "holds another record at that index"),
        (|after| after.index = 2, "holds another record at that index"),
    ] {
        let error = with(change).unwrap_err();
        assert!(error.to_string().contains(text), "{error}");
    }

    let empty = SimFiles::new(0);
    let error = open(&empty, options(Durability::Fsync), last).err();
    let text = error.unwrap().to_string();
    assert!(text.contains("up to index 3, but the journal in journal/ holds no segment"), "{text}");
}

#[test]
fn opening_fails_with_the_index_of_a_record_that_cannot_be_replayed() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Fsync);
    append(&mut journal, &["a", "b"]);
    drop(journal);
    let opened =
        Journal::open(disk, options(Durability::Fsync), Applied::default(), &mut |record| {
            match record.index {
                2 => Err("unknown kind 9".into()),
                _ => Ok(()),
            }
        });
    let text = opened.err().unwrap().to_string();
    assert_eq!(text, "record 2 of the journal could not be replayed: unknown kind 9");
}

#[test]
fn a_batch_larger_than_a_segment_is_refused_and_does_no_harm() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Fsync);
    let overhead = batch(&[""]).len();
    let largest = "x".repeat(journal.batch_bytes_max() - overhead);
    append(&mut journal, &[&largest]);
    let too_large = "x".repeat(largest.len() + 8);
    let refused = journal.append(batch(&[&too_large]));
    assert!(matches!(refused, Err(JournalError::TooLarge { .. })));
    append(&mut journal, &["after"]);
    drop(journal);
    assert_eq!(reopen(&disk).unwrap(), [&largest, "after"]);
}

#[test]
fn a_position_in_a_recycled_segment_yields_nothing() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Fsync);
    let filler = "x".repeat(1_500);
    let reader = journal.reader();
    let appended = journal.append(batch(&[&filler])).unwrap();
    let position = appended.position(64 + 17);
    assert_eq!(reader.read(position, 1_500).unwrap(), filler.as_bytes());
    for _ in 0..6 {
        append(&mut journal, &[&filler]);
    }

    let hold = reader.hold(position.segment).unwrap();
    journal.recycle_through(journal.last().index, &BTreeSet::new());
    append(&mut journal, &[&filler]);
    assert!(matches!(reader.read(position, 1_500), Err(JournalError::Absent { .. })));
    let mut held = vec![0; 1_500];
    hold.read_into(position.offset, &mut held).unwrap();
    assert_eq!(held, filler.as_bytes());
    let nowhere = Position { segment: 99, offset: 0 };
    assert!(reader.read(nowhere, 1).is_err());
}

#[test]
fn entries_before_the_checkpoint_stay_readable_when_asked_for() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Fsync);
    let filler = "x".repeat(1_500);
    for _ in 0..8 {
        append(&mut journal, &[&filler]);
    }

    let checkpoint = journal.last();
    drop(journal);
    for (keep_from, first) in [(None, 7), (Some(1), 1), (Some(4), 3), (Some(99), 7)] {
        let options = Options { keep_from, ..options(Durability::Fsync) };
        let (journal, replayed) = open(&disk, options, checkpoint).unwrap();
        assert!(replayed.is_empty());
        assert_eq!(journal.reader().bounds(), (first, 8), "{keep_from:?}");
        let mut seen = Vec::new();
        let read = journal.reader().records(first..=8, |record| {
            seen.push(record.index);
            ControlFlow::Continue(())
        });
        read.unwrap();
        assert_eq!(seen, (first..=8).collect::<Vec<_>>());
    }
}

#[test]
fn a_restart_after_a_snapshot_forgets_everything_and_survives_a_power_loss() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Interval);
    append(&mut journal, &["a", "b"]);
    let snapshot = Applied { term: 5, index: 1_000, crc: 77 };
    journal.restart_after(snapshot).unwrap();
    assert_eq!(journal.reader().bounds(), (1_001, 1_000));
    assert_eq!(journal.append(batch(&["c"])).unwrap().first_index, 1_001);
    let synced = journal.sync_job(Syncer::Timer).unwrap().run().unwrap();
    journal.note_synced(synced);
    disk.power_loss();
    let (journal, replayed) = open(&disk, options(Durability::Fsync), snapshot).unwrap();
    assert_eq!(replayed, ["c"]);
    assert_eq!(journal.last().index, 1_001);
}

#[test]
fn records_recovered_after_a_failed_sync_survive_a_power_loss() {
    for seed in 0..50 {
        let disk = SimFiles::new(seed);
        let mut journal = fresh(&disk, Durability::Fsync);
        append(&mut journal, &["a"]);
        disk.arm(0, Failure::Sync);
        let failed = journal.append(batch(&["b"]));
        assert!(matches!(failed, Err(JournalError::Io { .. })));
        disk.kill();
        let seen = reopen(&disk).unwrap();
        disk.power_loss();
        assert_eq!(reopen(&disk).unwrap(), seen, "what a start has shown stays");
    }
}

#[test]
fn a_spare_segment_reaches_the_disk_in_small_pieces() {
    let disk = SimFiles::new(1);
    let options = Options { segment_bytes: 2 << 20, ..options(Durability::Fsync) };
    let (mut journal, _) = open(&disk, options, Applied::default()).unwrap();
    let kilobyte = "x".repeat(1_000);
    let job = loop {
        append(&mut journal, &[kilobyte.as_str(); 64]);
        if let Some(job) = journal.wants_spare() {
            break job;
        }
    };
    disk.synced_at_once();
    journal.add_spare(job.run()).unwrap();
    assert!(disk.synced_at_once() <= 256 << 10, "a commit waits for no more than that");
    assert_eq!(disk.contents("0002.seg").len(), 2 << 20);
}

#[test]
fn where_batches_are_large_the_next_segment_is_not_written_in_advance() {
    let disk = SimFiles::new(1);
    let options = Options { segment_bytes: 2 << 20, ..options(Durability::Fsync) };
    let (mut journal, _) = open(&disk, options, Applied::default()).unwrap();
    let kilobyte = "x".repeat(1_000);
    let job = loop {
        append(&mut journal, &[kilobyte.as_str(); 300]);
        if let Some(job) = journal.wants_spare() {
            break job;
        }
    };
    disk.synced_at_once();
    journal.add_spare(job.run()).unwrap();
    assert!(disk.synced_at_once() <= 1);
    assert_eq!(disk.contents("0002.seg").len(), 2 << 20);
}

#[test]
fn pinned_segments_are_not_reused_until_they_are_unpinned() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Fsync);
    let payload = |number: usize| format!("{number:01500}");
    let positions: Vec<_> = (0..8)
        .map(|number| journal.append(batch(&[&payload(number)])).unwrap().position(64 + 17))
        .collect();
    let checkpoint = journal.last();
    let kept = BTreeSet::from([positions[0].segment, positions[2].segment]);
    journal.recycle_through(checkpoint.index, &kept);
    drop(journal);

    let of = |kept: &BTreeSet<u32>| Options { kept: kept.clone(), ..options(Durability::Fsync) };
    let (mut journal, _) = open(&disk, of(&kept), checkpoint).unwrap();
    for _ in 0..8 {
        append(&mut journal, &[&payload(99)]);
    }

    let reader = journal.reader();
    for number in [0, 2] {
        assert_eq!(reader.read(positions[number], 1_500).unwrap(), payload(number).as_bytes());
    }
    assert!(matches!(reader.read(positions[4], 1_500), Err(JournalError::Absent { .. })));

    let later = BTreeSet::from([positions[2].segment]);
    journal.recycle_through(checkpoint.index, &later);
    assert!(matches!(reader.read(positions[0], 1_500), Err(JournalError::Absent { .. })));
    assert_eq!(reader.read(positions[2], 1_500).unwrap(), payload(2).as_bytes());
    for _ in 0..8 {
        append(&mut journal, &[&payload(99)]);
    }

    drop(journal);
    let refused = open(&disk, of(&kept), checkpoint).map(|_| ()).unwrap_err();
    assert!(
        matches!(refused, JournalError::PinnedSegmentMissing { segment, .. } if segment == positions[0].segment),
        "{refused}"
    );
    open(&disk, of(&later), checkpoint).unwrap();
}

#[test]
fn records_before_the_checkpoint_are_readable_from_pinned_segments() {
    let disk = SimFiles::new(0);
    let mut journal = fresh(&disk, Durability::Fsync);
    let payload = |number: usize| format!("{number:01500}");
    let positions: Vec<_> = (0..12)
        .map(|number| journal.append(batch(&[&payload(number)])).unwrap().position(64 + 17))
        .collect();
    let checkpoint = journal.last();
    drop(journal);

    let kept = positions.iter().map(|position| position.segment).collect();
    let (journal, _) =
        open(&disk, Options { kept, keep_from: Some(5), ..options(Durability::Fsync) }, checkpoint)
            .unwrap();
    assert_eq!(journal.reader().bounds(), (5, 12));
    assert_eq!(journal.reader().read(positions[0], 1_500).unwrap(), payload(0).as_bytes());
}

#[test]
fn commits_that_a_slow_disk_holds_up_are_counted() {
    let home = tempfile::tempdir().unwrap();
    let files = DiskFiles::open(home.path()).unwrap().slowed(Duration::from_millis(12));
    let options = options(Durability::Fsync);
    let slow = Arc::clone(&options.slow_commits);
    let mut journal = Journal::open(files, options, Applied::default(), &mut |_| Ok(())).unwrap();
    for count in 1..=3 {
        journal.append(batch(&["a"])).unwrap();
        assert_eq!(slow.get(), count);
    }
}
