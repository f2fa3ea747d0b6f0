//! Expressions are untrusted input, so none may make the parser, checker or evaluator panic or
//! hang. This test runs seeded mutations of the other tests' expressions on mutated payloads.
//!
//! `cargo xtask fuzz --expressions 600` runs it for ten minutes. `broker/contracts/fuzz` has the
//! same target for cargo-fuzz.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{env, thread};

use super::{ORDER, SAMPLE, errors::MISTAKES, meaning, target::expression};
use crate::{report::print_uncaptured, rng::Rng};

/// The default seed. `QWERQ_FUZZ_SEED` overrides it.
const SEED: u64 = 20_261_226;

/// The number of mutants per run. With `QWERQ_FUZZ_SECONDS`, the run continues for that long.
const MUTANTS: u64 = 10_000;

/// An expression that takes this long counts as hung. Its step budget lasts a fraction of a second.
const HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// The maximum number of valid mutants that are kept for further mutation.
const POPULATION_MAX: usize = 2_000;

/// The fragments that mutations insert, separated by whitespace.
const PIECES: &str = r#"( ) [ ] { } . , ? : ! - + * / % == != < >= && || in ' " ''' ` \ \u \x \U0010ffff \777 r' b" // 0 -1 1u 0x 1e308 .5
    9223372036854775807 -9223372036854775808 18446744073709551615u null true é 😀 this now has( dyn( size( type( string( int( timestamp(
    duration( .all(x, .map(x, .filter(x, x .format([ %s %.99f %e .matches(r' (?i) \pL \b [^ {9} {2, | ^ $ \Q [[: :] .split( .substring("#;

#[test]
fn no_mutated_expression_panics_or_hangs() {
    let number =
        |name: &str| env::var(name).ok().map(|text| text.parse::<u64>().expect("it is a number"));
    let seed = number("QWERQ_FUZZ_SEED").unwrap_or(SEED);
    let end =
        number("QWERQ_FUZZ_SECONDS").map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let (sender, receiver) = mpsc::channel();

    // The thread has the same stack size as the broker's threads.
    let worker = thread::Builder::new()
        .stack_size(2 << 20)
        .spawn(move || mutants(seed, end, &sender))
        .unwrap();
    let mut last = String::new();
    loop {
        match receiver.recv_timeout(HANG_TIMEOUT) {
            Ok(text) => last = text,
            Err(RecvTimeoutError::Timeout) => {
                panic!("seed {seed}: this expression hangs: {last:?}")
            }
            Err(RecvTimeoutError::Disconnected) => break,
        }
    }

    let (tried, compiled) =
        worker.join().unwrap_or_else(|_| panic!("seed {seed}: this expression panics: {last:?}"));
    assert!(compiled > tried / 50 && compiled < tried / 2, "{compiled} of {tried} compiled");
    if end.is_some() {
        print_uncaptured(&format!("{tried} expressions, of which {compiled} compiled"));
    }
}

/// Runs the mutants. Returns how many it tried, and how many of them compiled.
fn mutants(seed: u64, end: Option<Instant>, sender: &mpsc::Sender<String>) -> (u64, u64) {
    let lines = meaning::FIELDS
        .lines()
        .chain(meaning::LANGUAGE.lines())
        .flat_map(|line| line.split(" && "));
    let patterns = [
        r"note.matches(r'^(a|[b-d\w]{1,3})*\pL?$')",
        r"card.matches(r'(?i)\b4[^\d[:alpha:]]+\Q.\E')",
    ];
    let seeds: Vec<String> = lines
        .chain(MISTAKES.iter().map(|mistake| mistake.0))
        .chain(patterns)
        .map(|text| text.trim().to_owned())
        .collect();
    let mut rng = Rng::new(seed);
    let mut population = seeds.clone();
    let pieces: Vec<&str> = PIECES.split_whitespace().chain(["\n", "\0", " "]).collect();
    let mut tried = 0;
    let mut compiled = 0;
    while tried < MUTANTS || end.is_some_and(|end| Instant::now() < end) {
        // In a long run the population fills with texts that compile after most mutations. So every
        // second mutant begins at a seed.
        let parents = if rng.below(2) == 0 { &seeds } else { &population };
        let mut text: Vec<char> = parents[rng.below(parents.len())].chars().collect();
        for _ in 0..=rng.below(3) {
            let other = &population[rng.below(population.len())];
            mutate(&mut rng, &mut text, other, &pieces);
        }

        let text: String = text.into_iter().take(5_000).collect();
        let mut damaged = SAMPLE.clone();
        damaged[rng.below(SAMPLE.len())] = rng.next().to_le_bytes()[0];
        sender.send(text.clone()).expect("the test listens");
        tried += 1;
        if expression(&ORDER, &text, &[&SAMPLE, &damaged, &[]]) {
            compiled += 1;
            if population.len() == POPULATION_MAX {
                population.swap_remove(seeds.len() + rng.below(POPULATION_MAX - seeds.len()));
            }
            population.push(text);
        }
    }
    (tried, compiled)
}

fn mutate(rng: &mut Rng, text: &mut Vec<char>, other: &str, pieces: &[&str]) {
    let start = rng.below(text.len() + 1);
    let end = start + rng.below((text.len() - start).min(12) + 1);
    let (range, new): (_, String) = match rng.below(7) {
        0 => (start..end, String::new()),
        1 => (start..start, rng.pick(pieces).to_owned()),
        2 => (start..end, rng.pick(pieces).to_owned()),
        3 => (
            start..end,
            other.chars().skip(rng.below(other.len() + 1)).take(rng.below(30)).collect(),
        ),
        4 => (
            start..start,
            text[start..end].iter().collect::<String>().repeat(rng.pick(&[1, 2, 48, 400])),
        ),
        5 => (
            text.len()..text.len(),
            format!("{}{other}", rng.pick(&[" && ", " || ", " == ", " ? true : "])),
        ),
        _ => {
            // Replaces a word with the first word of the other expression.
            let word = |c: &char| c.is_alphanumeric() || *c == '_';
            let start = start - text[..start].iter().rev().take_while(|c| word(c)).count();
            (
                start..start + text[start..].iter().take_while(|c| word(c)).count(),
                other.chars().take_while(word).collect(),
            )
        }
    };
    text.splice(range, new.chars());
}
