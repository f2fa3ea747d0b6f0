//! Distinguishes a misspelled name from a deliberately similar one.

/// Shorter words, such as `eu` and `us`, often differ in one letter on purpose.
const LETTERS_MIN: usize = 4;

/// Returns whether `typed` is probably a misspelling of `name`. Names in a series, such as
/// `shard-1` and `shard-2`, are not.
pub fn is_typo(typed: &str, name: &str) -> bool {
    let typed_words = words(typed);
    let name_words = words(name);
    if typed_words.concat() == name_words.concat() {
        return typed != name;
    }
    if typed_words.len() != name_words.len() {
        return false;
    }

    let mut differing = typed_words.iter().zip(&name_words).filter(|(typed, word)| typed != word);
    match (differing.next(), differing.next()) {
        (Some((typed, word)), None) => is_misspelled_word(typed, word, name_words.len() == 1),
        _ => false,
    }
}

fn words(name: &str) -> Vec<String> {
    name.split(['.', '-', '_']).map(str::to_lowercase).collect()
}

fn is_misspelled_word(typed: &str, word: &str, is_whole_name: bool) -> bool {
    let typed = typed.replace(char::is_numeric, "");
    let word = word.replace(char::is_numeric, "");

    // A replaced letter often makes a sibling, as with `order.shipped` and `order.skipped`, or
    // `workerA` and `workerB`.
    if matches!(strsim::hamming(&typed, &word), Ok(1))
        && (!is_whole_name || typed.chars().next_back() != word.chars().next_back())
    {
        return false;
    }

    // Two edits often make another word, as with `started` and `stalled`.
    word.len() >= LETTERS_MIN && strsim::osa_distance(&typed, &word) == 1
}
