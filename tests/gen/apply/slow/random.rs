//! Random files with keys from the table of queue options. `QWERQ_SEED` runs one other seed.

use qwerq_proto::queue_option::{QueueOption, Scope, ValueKind};

use crate::apply::{apply, command, exits_with, export_and_compare, setup, trail};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, stderr};
use crate::support::project::Project;
use crate::support::rng::Rng;

/// Generates the lines of a random file.
struct Writer {
    rng: Rng,
    lines: Vec<String>,
}

impl Writer {
    fn one_in(&mut self, count: usize) -> bool {
        self.rng.below(count) == 0
    }

    fn key(&mut self, key: &str, values: &[&str]) {
        let value = self.rng.pick(values);
        self.lines.push(format!("{key} = {value}"));
    }

    fn sometimes(&mut self, key: &str, values: &[&str]) {
        if self.one_in(3) {
            self.key(key, values);
        }
    }

    fn table(&mut self, header: &str, name: &str) {
        self.lines.extend([format!("[[{header}]]"), format!("name = \"{name}\"")]);
    }

    fn options(&mut self, scope: Scope, is_stream: bool) {
        let is_free = |option: &&QueueOption| {
            let is_for_queues =
                option.name.starts_with("lane_") || option.name == "keep_finished_ms";
            !(["mode", "lane_by", "schema_mode"].contains(&option.name)
                || is_stream && is_for_queues)
        };
        for (option, flag) in
            scope.options().filter(is_free).filter_map(|option| Some((option, option.flag?)))
        {
            let words: Vec<String> =
                option.kind.words().map(|word| format!("\"{word}\"")).collect();
            let mut values: Vec<&str> = match option.kind {
                ValueKind::Word(_) => words.iter().map(String::as_str).collect(),
                ValueKind::Compatibility => {
                    vec!["'none'", "'wire'", "'source,forward'", "'wire-json,backward,all'"]
                }
                ValueKind::Count => vec!["1", "5", "1_000", "'7'"],
                ValueKind::CountOrNone => vec!["1", "1000000", "'none'"],
                ValueKind::CountOrAuto => vec!["5", "1000000", "'auto'"],
                ValueKind::Duration => vec!["0", "'300s'", "'2h'"],
                ValueKind::DurationOrAuto => vec!["0", "'300s'", "'auto'"],
                ValueKind::DurationAboveZero => vec!["'1500ms'", "'60s'", "'24h'"],
                ValueKind::DurationOrNone => vec!["0", "'none'", "'600s'", "'7d'"],
                ValueKind::Backoff => {
                    vec!["'none'", "'2s'", "'5m'", "'0..5s'", "'1s..60s'", "'100ms..2h'"]
                }
                ValueKind::Size => vec!["5000", "'1024KiB'", "'2MiB'"],
                ValueKind::SizeOrAuto => vec!["5000", "'1024KiB'", "'auto'"],
                ValueKind::Rate => vec!["'none'", "'100/1s'", "'5/m'", "'3/10s'"],
                ValueKind::FieldPath | ValueKind::QueueName => vec!["'none'"],
            };
            values.extend((scope == Scope::Group).then_some("'inherit'"));
            self.sometimes(&flag.replace('-', "_"), &values);
        }
    }

    /// `number` determines the queue's mode and whether it has a contract. Its lanes, filters and
    /// messages use a field that only `version` has.
    fn queue(&mut self, number: u32, version: usize) {
        let is_stream = number.is_multiple_of(3);
        let is_typed = number % 4 != 1;
        let field = format!("f{version}");
        self.table("queue", &format!("q.{number}"));
        self.key("mode", &[if is_stream { "'stream'" } else { "'queue'" }]);
        if is_typed {
            self.key("message", &[&format!("'v{version}.M'")]);
            self.sometimes("reply", &[&format!("'v{version}.M'")]);
            self.sometimes("schema_mode", &["'strict'", "'permissive'"]);
        }

        if is_typed && !is_stream {
            self.key("lane_by", &["'none'", "'id'", &format!("'{field}'")]);
        }
        self.options(Scope::Queue, is_stream);
        for name in ["a", "b", "c"].into_iter().take(number as usize % 4 + usize::from(number > 4))
        {
            self.table("queue.group", name);
            self.sometimes(
                "from",
                &["'beginning'", "'end'", "'offset=0'", "'time=2026-01-01T00:00:00Z'"],
            );
            if is_typed {
                self.key(
                    "where",
                    &["'none'", "\" id == 'a' \"", &format!("'''{field} != \"\"\n&& true'''")],
                );
            }
            self.options(Scope::Group, is_stream);
        }

        for name in ["s", "t"].into_iter().take(number as usize % 5) {
            self.schedule(name, is_stream, is_typed.then_some(&field));
        }
    }

    fn schedule(&mut self, name: &str, is_stream: bool, field: Option<&String>) {
        self.table("queue.schedule", name);
        match self.one_in(2) {
            true => self.key("cron", &["'0 3 29 2 *'", "' 30  2 29 feb * '", "'@yearly'"]),
            false => self.key("every", &["'24h'", "'90m'"]),
        }

        match (field, self.one_in(3)) {
            (Some(field), false) => self.key(
                "body",
                &[
                    "{}",
                    "{ id = 'a' }",
                    &format!("{{ {field} = 'x' }}"),
                    &format!("'{{\"{field}\": \"y\"}}'"),
                ],
            ),
            (Some(_), true) => self.key("hex", &["''", "'0a0162'"]),
            (None, false) => self.key("body", &["'text'", "{ a = [1, 2.5] }", "\"two\\nlines\""]),
            (None, true) => self.key("hex", &["'ff 00'"]),
        }

        self.sometimes("tz", &["'utc'", "'Europe/Berlin'", "'asia/tokyo'"]);
        self.sometimes("missed", &["'last'", "'all'"]);
        self.sometimes("jitter", &["0", "'10m'"]);
        self.sometimes("headers", &["{}", "{ b = '1', a = '' }"]);
        self.sometimes("key", &["''", "'k'"]);
        self.sometimes("ttl", &["0", "'5m'"]);
        if !is_stream {
            self.sometimes("lane", &["''", "'acme'"]);
            self.sometimes("priority", &["0", "4", "9"]);
        }
    }
}

fn check(seed: u64) {
    let broker = Broker::start(&[]);
    let project = Project::new("");
    let mut writer = Writer { rng: Rng::new(seed), lines: Vec::new() };
    for (version, kind) in
        ["string f0 = 2", "string f1 = 3", "string f2 = 4; int64 n = 2"].into_iter().enumerate()
    {
        project.write(
            &format!("v{version}.proto"),
            &format!(
                "syntax = \"proto3\"; package v{version}; message M {{ string id = 1; {kind}; }}"
            ),
        );
    }

    // Each file is applied on top of the previous one.
    for _ in 0..3 {
        writer.lines.clear();
        let mut force = Vec::new();
        for number in 0..10 {
            let version = writer.rng.below(3);
            writer.queue(number, version);
            force.extend((number % 4 != 1).then(|| format!("--force=q.{number}")));
        }
        let force: Vec<&str> = force.iter().map(String::as_str).collect();

        let mut wrong = writer.lines.clone();
        let before = trail(&broker);
        let keys: Vec<usize> = (0..wrong.len()).filter(|at| wrong[*at].contains(" = ")).collect();
        let at = writer.rng.pick(&keys);
        let (key, value) = writer.lines[at]
            .split_once(" = ")
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .expect("it is a key");
        wrong[at] =
            if writer.one_in(2) { format!("{key}x = {value}") } else { format!("{key} = 1.5") };
        project.write("qwerq.toml", &wrong.join("\n"));
        let line = wrong[..at].iter().map(|text| text.lines().count()).sum::<usize>() + 1;
        let refused = command(&broker, &project, &[&["apply"], &force[..]].concat()).finish();
        contains_all(&stderr(&refused), &[&format!("qwerq.toml:{line}:"), "help: "]);
        assert_eq!(trail(&broker), before);

        project.write("qwerq.toml", &writer.lines.join("\n"));
        exits_with(4, &broker, &project, &[&["apply", "--dry-run"], &force[..]].concat());
        apply(&broker, &project, &force);
        assert_eq!(
            setup(&broker).len(),
            writer.lines.iter().filter(|line| line.starts_with("[[")).count()
        );
    }
    export_and_compare(&broker);
}

#[test]
fn random_files_apply_idempotently_and_round_trip_through_export() {
    let seeds = std::env::var("QWERQ_SEED")
        .map_or(0..6, |seed| seed.parse().map(|seed: u64| seed..seed + 1).expect("a number"));
    for seed in seeds {
        println!("QWERQ_SEED={seed}");
        check(seed);
    }
}
