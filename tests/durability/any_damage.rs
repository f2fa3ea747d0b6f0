//! Any bit that flips, any page that is lost, any file that is cut short or gone: the broker starts
//! and says what it lacks, or refuses and names the file. The doctor finds it and ends. After its
//! repair the broker starts, takes new messages, and delivers every message that the doctor has not
//! reported as lost, by its position or by a range of time. Nothing wrong is ever shown.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};

use qwerq_proto::wire;
use serde_json::Value;

use crate::compaction::compact;
use crate::load::{Contents, History};
use crate::repair::delivered_with_a_new_one;
use crate::run::{Run, runner};
use crate::support::broker::Broker;
use crate::support::broker::binary;
use crate::support::child::Finish;
use crate::support::cli::{stderr, stdout};
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::rng::Rng;

const PAGE: u64 = 4_096;
/// Answers that a client gets before a checkpoint, and after it. Many more later ones would purge
/// all that the store has.
const ANSWERS: u64 = 600;
const LATER_ANSWERS: u64 = 150;

/// What the broker says when the last write is damaged, or was cut off: the two cannot be told
/// apart.
const TAIL: &str = "the last write of the journal cannot be read";

/// A directory whose contents are known.
struct Original {
    folder: PathBuf,
    /// Its files, and up to where something is in them.
    files: Vec<(PathBuf, u64)>,
    /// Where the heads of the store and the pages of its trees begin.
    tree_pages: Vec<u64>,
    client: History,
    /// Its messages, each with its queue.
    messages: Vec<(String, wire::Delivered)>,
}

/// How a directory came to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// It had a checkpoint, and was stopped in order.
    Stopped,
    /// It had a checkpoint that left large messages in the journal, and was killed.
    Large,
    /// Its journal has nothing of what the store has, and it was killed.
    Compacted,
}

/// The queue of large messages, and how many it has.
const SCANS: (&str, u8) = ("scans", 100);
const STORE: &str = "store/data.mdb";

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
                let file = open();
                let mut byte = [0];
                // An empty file has none.
                if file.read_at(&mut byte, at).expect("readable") == 1 {
                    file.write_all_at(&[byte[0] ^ mask], at).expect("writable");
                }
            }
            Damage::Page { at } => {
                let file = open();
                let end = file.metadata().expect("a file").len().min(at + PAGE);
                file.write_all_at(&vec![0; usize::try_from(end - at).expect("a page")], at)
                    .expect("writable");
            }
            Damage::CutTo { length } => open().set_len(length).expect("writable"),
            Damage::Gone => fs::remove_file(path).expect("it was there"),
        }
    }
}

/// The files below a folder, by their paths in it. Nothing reads the reserve file, so it is left
/// out.
fn files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(next) = folders.pop() {
        for entry in fs::read_dir(&next).expect("a folder") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                folders.push(path);
            } else if !path.ends_with("reserve") {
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

pub(crate) fn copy(from: &Path, to: &Path) {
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
    /// Has a broker store something, some of it in the store and some in the journal, and ends it
    /// in order or by a kill.
    fn make(run: &mut Run, client: u64, past: Origin) -> Original {
        let folder = run.folder().join(format!("original-{past:?}"));
        let mut broker = Broker::start_via(runner(""), folder.clone());
        for number in (0..SCANS.1).filter(|_| past == Origin::Large) {
            assert!(
                Raw::hello(broker.address)
                    .publish_payloads(SCANS.0, &[&vec![number + 1; 256 << 10]])[0]
                    .error
                    .is_none()
            );
        }

        let mut client = History::new(client, run.rng.next());
        let answered = AtomicU64::new(0);
        let mut work_until = |broker: &Broker, answers| {
            client.work(&mut Raw::hello(broker.address), &answered, || {
                answered.load(Ordering::Relaxed) >= answers
            });
        };
        work_until(&broker, ANSWERS);
        if past == Origin::Compacted {
            broker.kill();
            compact(&folder);
            broker.restart();
        } else {
            until("a checkpoint has taken it over", || {
                broker.metric("qwerq_checkpoint_seconds_count") > 0.5
            });
        }

        work_until(&broker, ANSWERS + LATER_ANSWERS);
        let mut raw = Raw::hello(broker.address);
        let names = client
            .contents()
            .keys()
            .map(String::as_str)
            .chain((past == Origin::Large).then_some(SCANS.0));
        let messages = names
            .flat_map(|name| {
                raw.stored(name).into_iter().map(move |message| (name.to_owned(), message))
            })
            .collect();
        drop(raw);
        if past == Origin::Stopped {
            assert_eq!(broker.terminate().code(), Some(0));
        } else {
            broker.kill();
        }

        let files = files(&folder)
            .into_iter()
            .map(|file| (file.clone(), used(&folder.join(file))))
            .collect();
        // A page begins with its number. The flags of a branch, a leaf and a head are 1, 2 and 8.
        let store = fs::read(folder.join(STORE)).expect("a store");
        let pages = (0_u64..).zip(store.chunks(usize::try_from(PAGE).expect("a page")));
        let tree_pages = pages.filter(|(number, page)| {
            page[..8] == number.to_le_bytes() && [1, 2, 8].contains(&page[10])
        });
        Original {
            folder,
            files,
            tree_pages: tree_pages.map(|(number, _)| number * PAGE).collect(),
            client,
            messages,
        }
    }

    /// Some file, and some damage to it.
    fn any_damage(&self, rng: &mut Rng) -> (&Path, Damage) {
        // Few bytes of the store hold all the others together. Most of them are at the two ends of
        // a page.
        if rng.percent(35) {
            let page = self.tree_pages[rng.below(self.tree_pages.len())];
            let at = if page < 2 * PAGE {
                rng.next() % 152
            } else {
                (PAGE - 400 + rng.next() % 450) % PAGE
            };
            let damage = if rng.percent(40) {
                Damage::Page { at: page }
            } else {
                Damage::Bit { at: page + at, mask: 1 << rng.below(8) }
            };
            return (Path::new(STORE), damage);
        }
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
        let mut missing = 0;
        let mut is_other = false;
        for (name, queue) in before {
            let now = now.get(name).cloned().unwrap_or_default();
            let there: BTreeSet<_> = now.messages.iter().collect();
            let (kept, gone): (Vec<u64>, Vec<u64>) =
                queue.messages.iter().partition(|message| there.contains(message));
            missing += gone.len() as u64;
            is_other |= kept != now.messages || queue.groups != now.groups;
        }
        Difference { missing, is_other }
    }
}

/// How many messages an unreadable last write may have had, if a broker's log warns of one.
pub(crate) fn messages_of_last_write(log: &str) -> Option<u64> {
    log.split_once(TAIL)?.1.split_once("messages=")?.1.split_whitespace().next()?.parse().ok()
}

/// Starts a broker on the damaged directory as it is. Whether it does, or refuses and says why.
fn start_as_it_is(original: &Original, data: &Path, file: &Path) -> bool {
    let log = data.with_extension("log");
    let said = || fs::read_to_string(&log).expect("the broker has a log");
    let broker =
        match Broker::try_start_via(runner(&format!("2>'{}'", log.display())), data.to_owned()) {
            Ok(broker) => broker,
            Err(status) => {
                let said = said();
                assert_eq!(status.code(), Some(1), "{said}");
                // A file that is gone is missed in its folder.
                let place =
                    if data.join(file).exists() { file } else { file.parent().expect("a folder") };
                let place = place.display().to_string();
                assert!(said.contains(&place), "the refusal names {place}: {said}");
                assert!(
                    said.contains("qwer-q doctor --data-dir"),
                    "the refusal says how to go on: {said}"
                );
                return false;
            }
        };
    let found = original.client.read(broker.address, &original.names());
    let difference = Difference::between(original.client.contents(), &found);
    let said = said();
    if let Some(messages) = messages_of_last_write(&said) {
        assert!(difference.missing <= messages, "{} are missing: {said}", difference.missing);
        return true;
    }

    assert!(
        !difference.is_other,
        "something else than messages has changed: {said}\n{found:?}\n{:?}",
        original.client.contents()
    );

    let mut raw = Raw::hello(broker.address);
    until("each missing message is a dead letter", || {
        let letters: usize = found.keys().map(|queue| raw.dead_letters(queue).len()).sum();
        letters as u64 == difference.missing
    });
    true
}

fn doctor(data: &Path, args: &[&str]) -> (Option<i32>, Value) {
    let output = Command::new(binary())
        .args(["doctor", "--json", "--data-dir"])
        .arg(data)
        .args(args)
        .finish();
    let report = serde_json::from_str(&stdout(&output))
        .unwrap_or_else(|_| panic!("{output:?}: {}", stderr(&output)));
    (output.status.code(), report)
}

/// Whether a finding says that this message is lost.
fn reports(finding: &Value, queue: &str, message: &wire::Delivered) -> bool {
    let is_its_queue = finding["queue"]
        .as_str()
        .is_some_and(|name| name == queue || name.starts_with("recovered-"));
    let range = finding["published"]["from_ms"]
        .as_u64()
        .map(|from| from..=finding["published"]["to_ms"].as_u64().unwrap_or(u64::MAX));
    let is_meant = is_its_queue && finding["message"] == message.seq
        || range.is_some_and(|range| range.contains(&message.published_at_ms));
    is_meant && !finding["lost"].is_null()
}

/// Has the doctor repair the damaged directory; whether it found anything. A command that takes a
/// minute fails the test.
fn repair(original: &Original, data: &Path, damage: Damage) -> bool {
    let (code, report) = doctor(data, &[]);
    let findings = report["findings"].as_array().expect("a list").clone();
    assert_eq!(code, Some(i32::from(!findings.is_empty())), "{report}");
    let (code, repaired) = doctor(data, &["--repair"]);
    assert_eq!(
        (code, &repaired["findings"]),
        (Some(0), &report["findings"]),
        "it repairs what it has found"
    );

    let (code, after) = doctor(data, &[]);
    assert_eq!((code, after["findings"].as_array().map(Vec::len)), (Some(0), Some(0)), "{after}");
    let broker = Broker::start_via(runner(""), data.to_owned());
    if findings.iter().all(|finding| finding["lost"].is_null()) {
        let difference = Difference::between(
            original.client.contents(),
            &original.client.read(broker.address, &original.names()),
        );
        assert!(
            difference.missing == 0 && !difference.is_other,
            "{} are missing: {report}",
            difference.missing
        );
    }

    assert!(
        Raw::hello(broker.address).publish_payloads("new-queue", &[b"first"])[0].error.is_none()
    );
    let delivered = delivered_with_a_new_one(&broker);
    let payloads: BTreeMap<_, _> =
        delivered.iter().map(|message| (&message.id, &message.payload)).collect();
    let mut missing = 0;
    for (queue, message) in &original.messages {
        let seq = message.seq;
        match payloads.get(&message.id) {
            Some(payload) => {
                assert!(**payload == message.payload, "message {seq} of {queue} has changed")
            }
            None => assert!(
                findings.iter().any(|finding| reports(finding, queue, message)),
                "message {seq} of {queue} is gone: {report}"
            ),
        }
        missing += u64::from(!payloads.contains_key(&message.id));
    }

    println!(
        "   {} findings, {missing} of {} messages are lost",
        findings.len(),
        original.messages.len()
    );
    assert!(
        missing == 0 || !matches!(damage, Damage::Bit { .. }),
        "one flipped bit costs nothing: {report}"
    );
    !findings.is_empty()
}

#[test]
fn random_disk_damage_is_detected_reported_and_repaired() {
    let mut run = Run::begin("QWERQ_CRASH_DAMAGES", 16);
    let mut originals = [Origin::Stopped, Origin::Large, Origin::Compacted]
        .map(|past| Original::make(&mut run, 1 + past as u64, past));
    let data = run.folder().join("data");
    for original in &mut originals {
        // What a kill has left unanswered is in the queues or is not.
        copy(&original.folder, &data);
        original.client.check(Broker::start_via(runner(""), data.clone()).address);
    }

    let mut refused = 0;
    let mut found = 0;
    let mut failed = Vec::new();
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
            let is_found = repair(original, &data, damage);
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
                fs::rename(&data, run.folder().join(format!("damaged-{round}")))
                    .expect("a temporary directory");
                failed.push(round);
            }
        }
    }

    println!(
        "{} damages: {refused} refused by the broker, {found} found by the doctor",
        run.rounds
    );
    assert!(failed.is_empty(), "damages {failed:?} are not dealt with: see above");
}
