//! All input is bounded. Every protocol request and every route is sent with each text field empty,
//! at its limits, far too long and full of control characters, and with each list far too long.
//! Each case runs with and without permission.
//!
//! The requests are derived from the opcode table and wire.proto (`protocol.rs`), and from the
//! OpenAPI document (`rest.rs`) and rpc.proto (`grpc.rs`), so new requests and fields are covered automatically. `limits.rs`
//! has individual cases at the limits. `QWERQ_SEED` chooses the order and the control characters.

mod grpc;
mod limits;
mod protocol;
mod rest;

use proptest::prelude::{Rng, RngExt};
use proptest::test_runner::{RngAlgorithm, TestRng};
use qwerq_proto::name::NAME_BYTES_MAX;
use qwerq_proto::{Opcode, wire};

use crate::rights::{ADMIN, token};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{stderr, stdout};
use crate::support::raw::Raw;

/// The broker's `--memory-budget`.
const BUDGET_BYTES: u64 = 128 << 20;

/// The maximum size of an error, whatever input it quotes.
const ERROR_BYTES_MAX: usize = 64 << 10;

/// Follows a newline in the text with control characters. No output line may begin with it.
const FORGED: &str = "forged";

/// Sends a request with a token. Returns the size of the refusal in bytes, or 0 if there is none.
type Sender<'a> = Box<dyn Fn(&Broker, &str) -> usize + 'a>;

/// A request with an extreme value in one field.
struct Case<'a> {
    /// Names the request, the field and the value.
    name: String,
    send: Sender<'a>,
}

/// The values to put into the fields.
struct Texts {
    /// Each text with its description.
    all: Vec<(&'static str, String)>,
    /// The size in bytes of an oversized text or list.
    huge_bytes: usize,
}

impl Texts {
    fn new(huge_bytes: usize, control: &str) -> Texts {
        let all = vec![
            ("empty", String::new()),
            ("as long as a name", "n".repeat(NAME_BYTES_MAX)),
            ("as long as a key", "k".repeat(1_024)),
            ("huge", "x".repeat(huge_bytes)),
            ("control characters", control.to_owned()),
        ];
        Texts { all, huge_bytes }
    }
}

fn shuffle<T>(items: &mut [T], random: &mut impl Rng) {
    (1..items.len()).for_each(|at| items.swap(at, random.random_range(0..=at)));
}

/// Returns the broker's peak resident memory.
fn peak_bytes(broker: &Broker) -> u64 {
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", broker.pid())).expect("the broker runs");
    let line =
        status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("the broker runs");
    line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") << 10
}

/// Puts `text` everywhere that the broker retains client text: a client name, a key, a header, and
/// the reason of a dead letter. Returns the client, which holds a lease.
fn leave_marks(broker: &Broker, text: &str) -> Raw {
    let mut raw = Raw::connect(broker.address);
    let client_name = text.to_owned();
    let client_version = text.to_owned();
    let application = text.to_owned();
    let hello = wire::Hello { client_name, client_version, application, ..protocol::hello(ADMIN) };
    let _: wire::HelloAck = raw.ask(Opcode::Hello, &hello, Opcode::HelloAck);
    let _: wire::SchemaResponse =
        raw.ask(Opcode::SchemaRegister, &protocol::contract("marked"), Opcode::SchemaResponse);
    let headers = vec![wire::Header { name: text.to_owned(), value: text.to_owned() }];
    let queue = "marked".to_owned();
    let name = "marked".to_owned();
    let ordering_key = Some(text.to_owned());
    let schedule = wire::ScheduleSet {
        queue,
        name,
        ordering_key,
        headers: headers.clone(),
        every_ms: Some(86_400_000),
        ..Default::default()
    };
    let _: wire::ScheduleInfo =
        raw.ask(Opcode::ScheduleCreate, &schedule, Opcode::ScheduleInfoResponse);
    let item = wire::PublishItem {
        headers,
        ordering_key: text.to_owned(),
        lane: text.to_owned(),
        ..wire::PublishItem::default()
    };
    raw.publish(&wire::Publish {
        queue: "marked".to_owned(),
        items: vec![item; 3],
        ..wire::Publish::default()
    });
    let reads = Some(wire::Reads { fields: vec![text.to_owned()] });
    raw.consume_as(&wire::Consume {
        subscription: 1,
        queue: "marked".to_owned(),
        prefetch: 1,
        reads,
        ..wire::Consume::default()
    });
    let first = raw.take_one();
    raw.settle(
        Opcode::Reject,
        &first,
        wire::Settle { reason: text.to_owned(), ..wire::Settle::default() },
    );
    raw
}

/// Tries one of every `step` cases.
fn every_field_is_bounded(huge_bytes: usize, step: usize) {
    let seed: u64 =
        std::env::var("QWERQ_SEED").map_or(1, |seed| seed.parse().expect("QWERQ_SEED is a number"));
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
    let mut control: Vec<char> = ('\0'..='\u{9f}').filter(|c| c.is_control()).collect();
    shuffle(&mut control, &mut random);
    let control = format!("a\u{1b}[2J\n{FORGED}{}", String::from_iter(control));

    let budget = BUDGET_BYTES.to_string();
    // glibc keeps freed buffers in per-thread arenas. With one arena, the measurement does not
    // depend on the number of cores.
    let environment = [("QWERQ_AUTH_TOKEN", ADMIN), ("MALLOC_ARENA_MAX", "1")];
    let mut broker = Broker::start_with(
        &["--durability", "none", "--memory-budget", &budget, "--grpc-port", "0"],
        &environment,
    );
    let stranger = token(&broker, "stranger", &[("publish", "others")]);
    let texts = Texts::new(huge_bytes, &control);
    let mut cases = protocol::cases(&texts);
    let of_protocol = cases.len();
    cases.extend(rest::cases(&broker, &texts));
    assert!(
        of_protocol > 400 && cases.len() - of_protocol > 800,
        "{of_protocol} of {} cases are of the protocol",
        cases.len()
    );
    cases.extend(grpc::cases(&texts));
    shuffle(&mut cases, &mut random);

    let before = peak_bytes(&broker);
    for Case { name, send } in cases.iter().step_by(step) {
        protocol::set_scene(&broker);
        for (who, secret) in [("with the right", ADMIN), ("without the right", &stranger)] {
            let refusal_bytes = send(&broker, secret);
            assert!(broker.is_running(), "seed {seed}: the broker has ended at {name}, {who}");
            assert!(
                refusal_bytes <= ERROR_BYTES_MAX,
                "seed {seed}: {name}, {who}, is refused in {refusal_bytes} bytes"
            );
            let grown = peak_bytes(&broker) - before;
            assert!(
                grown <= BUDGET_BYTES,
                "seed {seed}: the broker has {} MiB more after {name}, {who}",
                grown >> 20
            );
        }
    }

    println!(
        "{} cases; the broker has {} MiB more",
        cases.len(),
        (peak_bytes(&broker) - before) >> 20
    );
    protocol::set_scene(&broker);
    let client = leave_marks(&broker, &control);
    for command in [
        "audit",
        "token list",
        "queue list",
        "queue info marked",
        "group list -q marked",
        "lane list marked",
        "schema list",
        "schedule list",
        "schedule info marked -q marked",
        "schema history marked",
        "schema clients marked",
        "schema clients orders",
        "dlq list marked",
        "dlq list marked --by-error",
        "message list marked",
        "message show marked --seq 2",
        "status",
        "explain marked",
        "explain marked --seq 2",
    ] {
        let output = broker
            .command(&command.split(' ').collect::<Vec<_>>())
            .env("QWERQ_AUTH_TOKEN", ADMIN)
            .finish();
        let said = stdout(&output) + &stderr(&output);
        assert!(output.status.success(), "seed {seed}: `{command}` fails: {said}");
        let is_wrong = |line: &&str| {
            line.starts_with(FORGED)
                || line.contains(char::is_control)
                || line.len() > ERROR_BYTES_MAX
        };
        assert_eq!(said.split('\n').find(is_wrong), None, "seed {seed}: `{command}`");
    }

    drop(client);
    assert!(broker.terminate().success(), "seed {seed}: the broker stops in order");
    broker.restart();
}

#[test]
fn a_sample_of_extreme_field_values_harms_neither_the_broker_nor_a_terminal() {
    every_field_is_bounded(100_000, 4);
}

mod release {
    use super::*;

    #[test]
    fn no_field_of_8_mb_harms_the_broker_or_a_terminal() {
        every_field_is_bounded(8_000_000, 1);
    }
}
