//! `gen` resolves the conflicts that merges cause in the lock, and never drops a client silently.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use qwerq_codegen::lock::{DESCRIPTORS, LOCK, Lock};

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, stderr};
use crate::support::project::{NOBODY, Project};
use crate::support::repository::git;
use crate::support::rng::Rng;

/// The queues of the other team.
const FOREIGN: [&str; 3] = ["orders", "refunds", "stock"];

const OUTPUT: &str = "[[output]]\nlang = 'rust'\nout = 'out'\n";

/// What a developer does with the conflicted lock before running `gen`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Resolution {
    Nothing,
    Stage,
    CommitMarkers,
    TakeOurs,
    TakeTheirText,
    Delete,
    /// Builds from a copy of the files, such as a container's, that has no Git history.
    LoseHistory,
}

/// A broker, a team that registers contracts there, and a Git repository that consumes them.
struct Teams {
    broker: Broker,
    owner: Project,
    service: Project,
    /// The number of fields that were added to any message so far.
    fields: usize,
}

impl Teams {
    /// With `owns_queues`, the service also has .proto files of its own.
    fn new(owns_queues: bool) -> Teams {
        let service = Project::new(OUTPUT);
        if owns_queues {
            let own = ["left", "right"].map(|name| {
                service.write(&format!("{name}.proto"), &empty_message(name));
                format!("[[queue]]\nname = '{name}'\nmessage = '{name}.Event'\n")
            });
            let foreign = FOREIGN.map(|name| format!("[[queue]]\nname = '{name}'\n"));
            service.write("qwerq.toml", &(own.concat() + &foreign.concat() + OUTPUT));
        }

        let owner = Project::empty();
        for queue in FOREIGN {
            owner.write(&format!("{queue}.proto"), &empty_message(queue));
        }

        let mut teams = Teams { broker: Broker::start(&[]), owner, service, fields: 0 };
        teams.git(&["init", "--quiet", "--initial-branch", "main"]);
        teams.change_foreign("orders");
        teams.generate_and_commit();
        teams
    }

    fn git(&self, args: &[&str]) -> String {
        git(self.service.folder.path(), args)
    }

    /// Runs a Git command that may stop at a conflict.
    fn try_git(&self, args: &[&str]) {
        let mut command = Command::new("git");
        command.args(["-c", "user.name=A", "-c", "user.email=a@example.com"]).args(args);
        command.env("GIT_CONFIG_GLOBAL", "/dev/null").env("GIT_EDITOR", "true");
        command.current_dir(self.service.folder.path()).finish();
    }

    fn next_field(&mut self) -> String {
        self.fields += 1;
        format!("string f{0} = {0};\n}}", self.fields)
    }

    /// Registers a new version of a queue's contract, or its first.
    fn change_foreign(&mut self, queue: &str) {
        let field = self.next_field();
        let file = format!("{queue}.proto");
        self.owner.edit(&file, "}", &field);

        let message = format!("{queue}.Event");
        let register = ["contract", "register", "-q", queue, "-p", &file, "-m", &message];
        self.owner.run_in(".", 0, &[&register[..], &["--broker", &self.broker.broker()]].concat());
    }

    fn change_own(&mut self, queue: &str) {
        let field = self.next_field();
        self.service.edit(&format!("{queue}.proto"), "}", &field);
    }

    fn generate_and_commit(&self) {
        self.service.exits_with(0, &self.broker.broker(), &[]);
        self.commit();
    }

    fn commit(&self) {
        self.git(&["add", "--all"]);
        self.git(&["commit", "--quiet", "--allow-empty", "--message", "A step"]);
    }

    fn branch(&self, name: &str, start: &str) {
        self.git(&["switch", "--quiet", "--force-create", name, start]);
    }

    /// The version of each contract in the lock.
    fn locked(&self) -> BTreeMap<String, u32> {
        let lock =
            Lock::read(self.service.folder.path()).expect("it is intact").expect("it exists");
        lock.contracts().iter().map(|contract| (contract.queue.clone(), contract.version)).collect()
    }

    fn resolve(&self, resolution: Resolution) {
        match resolution {
            Resolution::Nothing => {}
            Resolution::Stage => {
                self.git(&["add", "--all"]);
            }
            Resolution::CommitMarkers => self.commit(),
            Resolution::TakeOurs => self.try_git(&["checkout", "--ours", LOCK, DESCRIPTORS]),
            Resolution::TakeTheirText => self.try_git(&["checkout", "--theirs", LOCK]),
            Resolution::Delete => fs::remove_file(self.service.path(LOCK)).expect("it exists"),
            Resolution::LoseHistory => self.rename(".git", ".hidden"),
        }
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.service.path(from), self.service.path(to)).expect("it exists");
    }

    /// Checks that the lock and the output agree, and that no conflict marker is left.
    fn assert_resolved(&self) {
        self.service.exits_with(0, NOBODY, &["--check"]);
        for (path, bytes) in self.service.files() {
            let is_history = path.contains("/.git/") || path.contains("/.hidden/");
            let has_marker = String::from_utf8_lossy(&bytes).contains("<<<<<<<");
            assert!(is_history || !has_marker, "{path}");
        }
    }

    /// Starts a merge of two branches, of which only the incoming one has `refunds`.
    fn merge_refunds(&mut self) {
        self.branch("stale", "main");
        self.change_foreign("orders");
        self.generate_and_commit();

        self.branch("fresh", "main");
        self.change_foreign("refunds");
        self.generate_and_commit();

        self.git(&["switch", "--quiet", "stale"]);
        self.try_git(&["merge", "fresh"]);
    }
}

fn empty_message(package: &str) -> String {
    format!("syntax = 'proto3';\npackage {package};\nmessage Event {{\n}}\n")
}

#[test]
fn gen_resolves_a_conflict_without_a_broker_but_locked_and_check_refuse_it() {
    for owns_queues in [true, false] {
        let mut teams = Teams::new(owns_queues);
        teams.merge_refunds();
        contains_all(&teams.service.read(LOCK), &["<<<<<<<"]);
        teams.service.exits_with(1, NOBODY, &["--check"]);
        teams.service.exits_with(1, NOBODY, &["--locked"]);

        teams.service.exits_with(0, NOBODY, &[]);
        teams.assert_resolved();
        contains_all(&teams.service.read("out/clients.rs"), &["fn orders", "fn refunds"]);
        contains_all(&teams.service.exits_with(0, &teams.broker.broker(), &[]), &["0 written"]);
    }
}

#[test]
fn a_contract_that_cannot_be_recovered_fails_the_run_and_changes_nothing() {
    for owns_queues in [true, false] {
        let mut teams = Teams::new(owns_queues);
        teams.merge_refunds();
        teams.resolve(Resolution::LoseHistory);

        let before = teams.service.files();
        let printed = teams.service.exits_with(1, NOBODY, &[]);
        contains_all(&printed, &["the client of refunds would be removed"]);
        assert_eq!(teams.service.files(), before);
    }
}

#[test]
fn taking_our_side_of_everything_keeps_the_incoming_client() {
    let mut teams = Teams::new(true);
    teams.merge_refunds();
    teams.git(&["checkout", "HEAD", "--", LOCK, DESCRIPTORS, "out"]);

    teams.service.exits_with(0, NOBODY, &[]);
    contains_all(&teams.service.read("out/clients.rs"), &["fn refunds"]);
}

#[test]
fn an_ignored_output_follows_a_branch_switch_without_a_broker() {
    let mut teams = Teams::new(true);
    teams.service.write(".gitignore", "/out/\n");
    teams.git(&["rm", "-r", "--quiet", "--cached", "out"]);
    teams.commit();

    teams.branch("feature", "main");
    teams.change_foreign("refunds");
    teams.generate_and_commit();

    teams.git(&["switch", "--quiet", "main"]);
    let printed = teams.service.exits_with(0, NOBODY, &[]);
    contains_all(&printed, &["out loses the client of refunds"]);
    teams.assert_resolved();
}

#[test]
fn deleting_the_lock_drops_a_contract_that_the_broker_has_deleted() {
    let teams = Teams::new(true);
    let address = teams.broker.broker();
    teams.owner.run_in(".", 0, &["contract", "delete", "orders", "--yes", "--broker", &address]);
    teams.resolve(Resolution::Delete);

    contains_all(&teams.service.exits_with(0, &address, &[]), &["out loses the client of orders"]);
    assert!(!teams.locked().contains_key("orders"));
}

#[test]
fn a_queue_that_never_had_a_contract_gets_a_warning_without_a_broker() {
    let teams = Teams::new(true);
    teams.service.ok(&teams.broker.broker(), &[]);
    let printed = teams.service.exits_with(0, NOBODY, &[]);
    contains_all(&printed, &["warning: found no contract for refunds, stock"]);

    // Dropping `message` makes a queue untyped on purpose, or hands it to another team.
    teams.service.edit("qwerq.toml", "message = 'left.Event'\n", "");
    let printed = teams.service.exits_with(0, &teams.broker.broker(), &[]);
    contains_all(&printed, &["warning: found no contract for left:"]);
}

/// Lets two branches diverge, merges them, runs `gen`, and moves `main` to the result.
fn merge_round(teams: &mut Teams, rng: &mut Rng, owns_queues: bool, resolution: Resolution) {
    let mut expected: BTreeMap<String, u32> = BTreeMap::new();
    let mut sides = ["left", "right"];
    for side in sides {
        teams.branch(side, "main");
        teams.change_foreign(rng.pick(&FOREIGN));
        if owns_queues {
            teams.change_own(side);
        }
        // A stale checkout misses what the owner has registered since.
        let is_stale = owns_queues && rng.percent(30);
        let address = if is_stale { NOBODY.to_owned() } else { teams.broker.broker() };
        teams.service.exits_with(0, &address, &[]);
        teams.commit();

        for (queue, version) in teams.locked() {
            let newest = expected.entry(queue).or_default();
            *newest = version.max(*newest);
        }
    }

    rng.shuffle(&mut sides);
    let operation = match resolution {
        Resolution::CommitMarkers => "merge",
        _ => rng.pick(&["merge", "rebase", "cherry-pick"]),
    };
    teams.git(&["switch", "--quiet", sides[0]]);
    teams.try_git(&[operation, sides[1]]);
    teams.resolve(resolution);

    let is_online = rng.percent(20);
    let address = if is_online { teams.broker.broker() } else { NOBODY.to_owned() };
    let before = teams.service.files();
    let output = teams.service.command(&address, &[]);
    let keeps_both_sides =
        matches!(resolution, Resolution::Nothing | Resolution::Stage | Resolution::CommitMarkers);
    if !output.status.success() {
        assert!(!keeps_both_sides && !is_online, "{output:?}");
        assert_eq!(teams.service.files(), before, "a failed run changes nothing");
        teams.service.exits_with(0, &teams.broker.broker(), &[]);
    }

    teams.assert_resolved();
    let locked = teams.locked();
    for (queue, version) in &expected {
        let printed = stderr(&output);
        assert!(locked.contains_key(queue), "{queue} is lost: {printed}");
        contains_all(&teams.service.read("out/clients.rs"), &[&format!("fn {queue}(")]);
        assert!(locked[queue] >= *version || !keeps_both_sides, "{queue} is outdated: {printed}");
    }

    if resolution == Resolution::LoseHistory {
        teams.rename(".hidden", ".git");
    }
    teams.commit();
    teams.try_git(&["rebase", "--quit"]);
    teams.branch("main", "HEAD");
}

mod slow {
    use super::*;

    #[test]
    fn no_gen_loses_a_queue_without_an_error_in_random_merges() {
        for seed in 0..4 {
            let mut rng = Rng::new(seed);
            let owns_queues = seed % 2 == 0;
            let mut teams = Teams::new(owns_queues);
            teams.git(&["config", "merge.conflictStyle", rng.pick(&["merge", "diff3"])]);

            let mut resolutions = [
                Resolution::Nothing,
                Resolution::Nothing,
                Resolution::Stage,
                Resolution::CommitMarkers,
                Resolution::TakeOurs,
                Resolution::TakeTheirText,
                Resolution::Delete,
                Resolution::LoseHistory,
            ];
            rng.shuffle(&mut resolutions);
            for resolution in resolutions {
                println!("seed {seed}: {resolution:?}");
                merge_round(&mut teams, &mut rng, owns_queues, resolution);
            }
        }
    }
}
