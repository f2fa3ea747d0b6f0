//! Any bit that flips, any page that is lost, any file that is cut short or gone: the broker starts and says what it lacks, or refuses and names the
//! file; the doctor finds it, and after its repair the broker starts. Nothing wrong is ever shown, and nothing is missing without a word.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::Value;

use crate::load::{Contents, History};
use crate::rng::Rng;
use crate::run::{Run, runner};
use crate::support::broker::Broker;
use crate::support::broker::binary;
use crate::support::child::Finish;
use crate::support::cli::{stderr, stdout};
use crate::support::patience::until;
use crate::support::raw::Raw;

const PAGE: u64 = 4_096;
/// Answers that a client gets before a checkpoint, and after it.
const ANSWERS: u64 = 600;

/// What the broker says when the last write is damaged, or was cut off: the two cannot be told apart.
const TAIL: &str = "the last write of the journal cannot be read";

/// A directory whose contents are known.
struct Original {
    folder: PathBuf,
    /// Its files, and up to where something is in them.
    files: Vec<(PathBuf, u64)>,
    client: History,
}

#[derive(Debug, Clone, Copy)]
enum Damage {
    Bit { at: u64, mask: u8 },
    Page { at: u64 },
    CutTo { length: u64 },
    Gone,
}

impl Damage {
    fn any(rng: &mut Rng, used: u64) -> Damage {
        let at = rng.next() % used.max(1);
        match rng.below(10) {
            0..5 => Damage::Bit { at, mask: 1 << rng.below(8) },
            5..7 => Damage::Page { at: at - at % PAGE },
            7..9 => Damage::CutTo { length: at },
            _ => Damage::Gone,
        }
    }

    fn apply(self, path: &Path) {
        let open = || fs::OpenOptions::new().read(true).write(true).open(path).expect("a file");
        match self {
            Damage::Bit { at, mask } => {
                let (file, mut byte) = (open(), [0]);
                // An empty file has none.
                if file.read_at(&mut byte, at).expect("readable") == 1 {
                    file.write_all_at(&[byte[0] ^ mask], at).expect("writable");
                }
            }
            Damage::Page { at } => {
                let file = open();
                let end = file.metadata().expect("a file").len().min(at + PAGE);
                file.write_all_at(&vec![0; usize::try_from(end - at).expect("a page")], at).expect("writable");
            }
            Damage::CutTo { length } => open().set_len(length).expect("writable"),
            Damage::Gone => fs::remove_file(path).expect("it was there"),
        }
    }
}

/// The files below a folder, by their paths in it.
fn files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(next) = folders.pop() {
        for entry in fs::read_dir(&next).expect("a folder") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                folders.push(path);
            } else {
                found.push(path.strip_prefix(folder).expect("it is in there").to_owned());
            }
        }
    }
    found.sort_unstable();
    found
}

/// Up to where something other than zeros is in a file.
fn used(path: &Path) -> u64 {
    let bytes = fs::read(path).expect("a file");
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1)
}

fn copy(from: &Path, to: &Path) {
    if to.exists() {
        fs::remove_dir_all(to).expect("it is the test's own");
    }
    for file in files(from) {
        let copied = to.join(&file);
        fs::create_dir_all(copied.parent().expect("a folder")).expect("a temporary directory");
        fs::copy(from.join(&file), copied).expect("a copy");
    }
}

impl Original {
    /// Has a broker store something, some of it in the store and some in the journal, and ends it in order or by a kill.
    fn make(run: &mut Run, client: u64, in_order: bool) -> Original {
        let folder = run.folder().join(format!("original-{client}"));
        let mut broker = Broker::start_by(runner(""), folder.clone());
        let mut client = History::new(client, run.rng.next());
        let (mut raw, answered) = (Raw::hello(broker.address), AtomicU64::new(0));
        let mut work_until = |answers| client.work(&mut raw, &answered, || answered.load(Ordering::Relaxed) >= answers);
        work_until(ANSWERS);
        until("a checkpoint has taken it over", || broker.metric("qwerq_checkpoint_seconds_count") > 0.5);
        work_until(2 * ANSWERS);
        drop(raw);
        if in_order {
            assert_eq!(broker.terminate().code(), Some(0));
        } else {
            broker.kill();
        }
        let files = files(&folder).into_iter().map(|file| (file.clone(), used(&folder.join(file)))).collect();
        Original { folder, files, client }
    }

    /// Some file, and some damage to it.
    fn any_damage(&self, rng: &mut Rng) -> (&Path, Damage) {
        // The large ones have most of it, and the small ones are as important.
        let (file, used) = if rng.percent(30) {
            &self.files[rng.below(self.files.len())]
        } else {
            let total: u64 = self.files.iter().map(|(_, used)| used).sum();
            let mut at = rng.next() % total;
            let found = self.files.iter().find(|(_, used)| {
                let is_here = at < *used;
                at = at.saturating_sub(*used);
                is_here
            });
            found.expect("it is below the total")
        };
        (file, Damage::any(rng, *used))
    }

    fn names(&self) -> BTreeSet<String> {
        self.client.contents().keys().cloned().collect()
    }
}

/// How what a broker has differs from what it had.
struct Difference {
    /// Messages that are not there any more.
    missing: u64,
    /// Anything else, such as messages that were purged.
    is_other: bool,
}

impl Difference {
    fn between(before: &Contents, now: &Contents) -> Difference {
        let (mut missing, mut is_other) = (0, false);
        for (name, queue) in before {
            let now = now.get(name).cloned().unwrap_or_default();
            let there: BTreeSet<_> = now.messages.iter().collect();
            let (kept, gone): (Vec<u64>, Vec<u64>) = queue.messages.iter().partition(|message| there.contains(message));
            missing += gone.len() as u64;
            is_other |= kept != now.messages || queue.groups != now.groups;
        }
        Difference { missing, is_other }
    }
}

/// Starts a broker on the damaged directory as it is. Whether it does, or refuses and says why.
fn start_as_it_is(original: &Original, data: &Path, file: &Path) -> bool {
    let log = data.with_extension("log");
    let said = || fs::read_to_string(&log).expect("the broker has a log");
    let broker = match Broker::try_start_by(runner(&format!("2>'{}'", log.display())), data.to_owned()) {
        Ok(broker) => broker,
        Err(status) => {
            let said = said();
            assert_eq!(status.code(), Some(1), "{said}");
            // A file that is gone is missed in its folder.
            let place = if data.join(file).exists() { file } else { file.parent().expect("a folder") };
            let place = place.display().to_string();
            assert!(said.contains(&place), "the refusal names {place}: {said}");
            assert!(said.contains("qwer-q doctor --data-dir"), "the refusal says how to go on: {said}");
            return false;
        }
    };
    let found = original.client.read(broker.address, &original.names());
    let difference = Difference::between(original.client.contents(), &found);
    let said = said();
    if let Some((_, tail)) = said.split_once(TAIL) {
        let messages = tail.split_once("messages=").and_then(|(_, rest)| rest.split_whitespace().next()?.parse::<u64>().ok());
        assert!(messages.is_some_and(|messages| difference.missing <= messages), "{} are missing: {said}", difference.missing);
        return true;
    }
    assert!(!difference.is_other, "something else than messages has changed: {said}\n{found:?}\n{:?}", original.client.contents());
    let mut raw = Raw::hello(broker.address);
    until("each missing message is a dead letter", || {
        let letters: usize = found.keys().map(|queue| raw.letters(queue).len()).sum();
        letters as u64 == difference.missing
    });
    true
}

fn doctor(data: &Path, args: &[&str]) -> (Option<i32>, Value) {
    let output = Command::new(binary()).args(["doctor", "--json", "--data-dir"]).arg(data).args(args).finish();
    let report = serde_json::from_str(&stdout(&output)).unwrap_or_else(|_| panic!("{output:?}: {}", stderr(&output)));
    (output.status.code(), report)
}

/// Has the doctor repair the damaged directory; whether it found anything. The broker starts, and what it lacks is in the report.
fn repair(original: &Original, data: &Path) -> bool {
    let (code, report) = doctor(data, &[]);
    let findings = report["findings"].as_array().expect("a list").clone();
    assert_eq!(code, Some(i32::from(!findings.is_empty())), "{report}");
    let (code, repaired) = doctor(data, &["--repair"]);
    assert_eq!((code, &repaired["findings"]), (Some(0), &report["findings"]), "it repairs what it has found");
    let (code, after) = doctor(data, &[]);
    assert_eq!((code, after["findings"].as_array().map(Vec::len)), (Some(0), Some(0)), "{after}");
    let broker = Broker::start_by(runner(""), data.to_owned());
    let found = original.client.read(broker.address, &original.names());
    let difference = Difference::between(original.client.contents(), &found);
    let lost: Vec<_> = findings.iter().filter(|finding| !finding["lost"].is_null()).collect();
    let named = lost.iter().filter(|finding| !finding["message"].is_null()).count();
    // A part of a file may have had anything in it.
    if named == lost.len() {
        assert!(difference.missing <= named as u64 && !difference.is_other, "{} are missing: {report}", difference.missing);
    }
    !findings.is_empty()
}

#[test]
fn whatever_the_disk_damages_is_found_and_said_and_repaired() {
    let mut run = Run::begin("QWERQ_CRASH_DAMAGES", 16);
    let mut originals = [true, false].map(|in_order| Original::make(&mut run, 1 + u64::from(in_order), in_order));
    let data = run.folder().join("data");
    for original in &mut originals {
        // What a kill has left unanswered is in the queues or is not.
        copy(&original.folder, &data);
        original.client.check(Broker::start_by(runner(""), data.clone()).address);
    }
    let (mut refused, mut found, mut failed) = (0, 0, Vec::new());
    for round in 0..run.rounds {
        let original = &originals[run.rng.below(originals.len())];
        let (file, damage) = original.any_damage(&mut run.rng);
        println!("{round}: {damage:?} in {} of {}", file.display(), original.folder.display());
        let damaged = || {
            copy(&original.folder, &data);
            damage.apply(&data.join(file));
        };
        // One damage that is not dealt with leaves the others to be tried.
        let checked = catch_unwind(AssertUnwindSafe(|| {
            damaged();
            let starts = start_as_it_is(original, &data, file);
            damaged();
            let is_found = repair(original, &data);
            assert!(starts || is_found, "the doctor finds what keeps the broker from starting");
            (starts, is_found)
        }));
        match checked {
            Ok((starts, is_found)) => {
                refused += u64::from(!starts);
                found += u64::from(is_found);
            }
            Err(_) => {
                damaged();
                fs::rename(&data, run.folder().join(format!("damaged-{round}"))).expect("a temporary directory");
                failed.push(round);
            }
        }
    }
    println!("{} damages: {refused} refused by the broker, {found} found by the doctor", run.rounds);
    assert!(failed.is_empty(), "damages {failed:?} are not dealt with: see above");
}
