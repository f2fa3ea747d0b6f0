//! Three owners evolve their files at random. Each has an `events.proto` with two queues, and its
//! own version of a shared `money.proto`. `QWERQ_SEED` runs one other seed.

use crate::apply::{all_outputs, command, exits_with, queue};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::run_ok;
use crate::support::project::{NOBODY, Project};
use crate::support::rng::Rng;

const TEAMS: [&str; 3] = ["shop", "mail", "bank"];

/// No queue reaches the last one.
const MESSAGES: [&str; 4] = ["Created", "Closed", "Detail", "Spare"];

/// Every revision declares the group, because `--prune` leaves the filter of an undeclared one.
const GROUP: &str = "[[queue.group]]\nname = 'g'\n";

/// The contents of one owner's repository.
#[derive(Clone, Default)]
struct Revision {
    /// The field numbers and declarations of each message.
    members: [Vec<(usize, String)>; 4],
    comments: [usize; 4],
    /// Version N of Money has field N + 2, and reserves those of earlier versions.
    money: usize,
    /// Settings of the first queue.
    keys: String,
}

impl Revision {
    /// Makes one change, which may be invalid. `number` is an unused field number.
    fn mutate(&mut self, rng: &mut Rng, number: usize) {
        let message = rng.below(MESSAGES.len());
        let members = &mut self.members[message];
        let at = rng.below(members.len());
        let old = members[at].0;
        match rng.below(10) {
            0 | 1 => {
                let kind = rng.pick(&["string", "optional string", "map<string, int32>"]);
                members.push((number, format!("{kind} f{number} = {number};")));
            }
            2 | 3 => members[at].1 = format!("reserved {old}; reserved 'f{old}';"),
            4 => members[at].1 = format!("double f{old} = {old};"),
            5 => self.comments[message] = number,
            6 => self.money += 1,
            _ => {
                let keys = [
                    format!("lane_by = 'f{old}'"),
                    format!("{GROUP}where = 'f{old} != \"\"'"),
                    format!("retry_backoff = '{}'", rng.pick(&["2s", "soon"])),
                    format!("schedule = [{{ name = 's', cron = '0 {} 29 2 *' }}]", rng.below(40)),
                    format!("mode = '{}'", rng.pick(&["queue", "stream"])),
                ];
                self.keys.clone_from(&keys[rng.below(keys.len())]);
            }
        }
    }

    fn check_out(&self, team: &str) -> Project {
        let [created, closed] = ["Created", "Closed"]
            .map(|name| queue(&format!("{team}.{name}"), &format!("{team}.{name}")));
        let group = if self.keys.contains(GROUP) { "" } else { GROUP };
        let queues = format!("{created}{}\n{group}{closed}", self.keys);
        let project = Project::new(&format!("owner = '{team}'\n{queues}{}", all_outputs()));
        let mut events = format!("syntax = 'proto3'; package {team}; import 'money.proto';\n");
        for (at, name) in MESSAGES.iter().enumerate() {
            let first = if at == 0 { "Detail detail" } else { "common.Money total" };
            let members: String = self.members[at].iter().map(|(_, text)| text.as_str()).collect();
            let comment = self.comments[at];
            events += &format!("// Note {comment}.\nmessage {name} {{ {first} = 1; {members} }}\n");
        }
        project.write("events.proto", &events);

        let last = self.money + 2;
        let mut money =
            "syntax = 'proto3'; package common; message Money { int64 units = 1;".to_owned();
        money.extend((2..last).map(|old| format!("reserved {old}; reserved 'm{old}';")));
        project.write("money.proto", &format!("{money} optional string m{last} = {last}; }}"));
        project
    }
}

/// Compares the code from the broker with the code that the owner generates from its files.
fn compare_types(consumer: &Project, owner: &Project, at: usize) {
    let team = TEAMS[at];
    let stem = ["events", "events_2", "events_3"][at];
    for path in [
        format!("rust/{team}/mod.rs"),
        format!("go/{team}/events.pb.go"),
        "python/events_pb2.pyi".to_owned(),
        "typescript/events_pb.ts".to_owned(),
    ] {
        // Go embeds the file's name, so lines with that name are left out.
        let lines = |text: String| -> Vec<String> {
            text.lines().filter(|line| !line.contains("events")).map(str::to_owned).collect()
        };
        let from_broker = consumer.read(&path.replace("events", stem));
        assert_eq!(lines(from_broker), lines(owner.read(&path)), "{path}");
    }
}

fn check(seed: u64) {
    let broker = Broker::start(&[]);
    let consumer = Project::new(&all_outputs());
    let mut rng = Rng::new(seed);
    let members = MESSAGES.map(|_| vec![(2, "string f2 = 2;".to_owned())]);
    let mut histories =
        TEAMS.map(|_| vec![Revision { members: members.clone(), ..Revision::default() }]);
    for (team, history) in TEAMS.iter().zip(&histories) {
        exits_with(0, &broker, &history[0].check_out(team), &["apply"]);
        // The offline check assumes that a queue has held messages, which fixes its mode.
        let created = format!("{team}.Created");
        run_ok(&broker, &["publish", &created, "--body", "{}"]);
        run_ok(&broker, &["queue", "purge", &created, "--yes"]);
        consumer.ok(&broker.broker(), &[]);
    }

    for number in 3..25 {
        let at = rng.below(TEAMS.len());
        let team = TEAMS[at];
        let history = &mut histories[at];
        let mut next = history[history.len() - 1].clone();
        if history.len() > 1 && rng.percent(15) {
            history.pop();
        } else {
            let base = next.check_out(team);
            next.mutate(&mut rng, number);
            let branch = next.check_out(team);
            let against = base.path("").display().to_string();
            let offline = ["contract", "breaking", "--prune", "--against", &against];
            let verdict = command(&broker, &branch, &offline).finish();
            if !verdict.status.success() {
                let applied =
                    command(&broker, &branch, &["apply", "--prune", "--dry-run"]).finish();
                assert!(matches!(applied.status.code(), Some(1 | 2)), "{verdict:?} {applied:?}");
                continue;
            }
            history.push(next);
        }

        let revision = &history[history.len() - 1];
        let owner = revision.check_out(team);
        exits_with(0, &broker, &owner, &["apply", "--prune"]);
        owner.ok(NOBODY, &[]);
        consumer.exits_with(0, &broker.broker(), &[]);
        compare_types(&consumer, &owner, at);
        let money = consumer.read("python/money_pb2.pyi");
        for version in 0..number {
            let is_used = histories.iter().any(|it| it[it.len() - 1].money == version);
            assert_eq!(money.contains(&format!(" m{}:", version + 2)), is_used, "{money}");
        }
    }
}

#[test]
fn random_changes_get_the_same_types_and_verdicts_online_and_offline() {
    let seeds = std::env::var("QWERQ_SEED")
        .map_or(0..3, |seed| seed.parse().map(|seed: u64| seed..seed + 1).expect("a number"));
    for seed in seeds {
        println!("QWERQ_SEED={seed}");
        check(seed);
    }
}
