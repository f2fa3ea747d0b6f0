//! Compares the one-pass transcoder with the conversion through a tree.

use qwerq_contracts::json::{Transcoder, decode};

use super::random_text;
use crate::rng::Rng;
use crate::support::json::{descriptor, pool};

/// Random texts for each type.
const SEEDS: u64 = 300;

/// Checks that both conversions have the same outcome, and returns whether the text is valid.
fn check(transcoder: &Transcoder, text: &[u8]) -> bool {
    let expected = decode(transcoder.descriptor(), text);
    let case = format!("{} {}", transcoder.descriptor().name(), String::from_utf8_lossy(text));
    assert_eq!(transcoder.try_decode(text), expected.clone().ok(), "{case}");
    assert_eq!(transcoder.decode(text), expected, "{case}");
    expected.is_ok()
}

#[test]
fn random_and_damaged_texts_have_the_same_payloads_and_errors() {
    for message in pool().all_messages().filter(|message| !message.is_map_entry()) {
        let transcoder = Transcoder::new(&message);
        let mut valid = 0;
        for seed in 0..SEEDS {
            let mut rng = Rng::new(seed);
            let mut text = random_text::message(&mut rng, &message, 4).into_bytes();
            valid += u64::from(check(&transcoder, &text));

            // Inserts, replaces or deletes one byte.
            let at = rng.below(text.len() + 1);
            let end = text.len().min(at + rng.below(2));
            let byte = rng.pick(b"\"\\{}[],:0-.e \n\x00\x0c\x1f\x7f\xc3\xff");
            text.splice(at..end, rng.percent(70).then_some(byte));
            check(&transcoder, &text);
        }
        assert!(valid > SEEDS / 5, "only {valid} texts of {} are valid", message.name());
    }
}

#[test]
fn transcoder_and_decoder_have_the_same_nesting_limit() {
    let transcoder = Transcoder::new(&descriptor(&pool(), "mapping.Known"));
    for (field, open, close) in [
        ("tree", r#"{"left":"#, "}"),
        ("tree", r#"{"rest":["#, "]}"),
        ("value", "[", "]"),
        ("struct", r#"{"a":"#, "}"),
        ("any", r#"{"@type":"x/mapping.Known","anys":["#, "]}"),
    ] {
        let verdicts = [47, 48, 49, 50, 51, 97, 98, 99, 100, 10_000].map(|levels| {
            let text = format!("{{{field:?}:{}{{}}{}}}", open.repeat(levels), close.repeat(levels));
            check(&transcoder, text.as_bytes())
        });
        assert!(matches!(verdicts, [true, .., false]), "{open}: {verdicts:?}");
    }
}
