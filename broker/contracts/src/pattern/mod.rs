//! Regular expressions in RE2 syntax, whose work is counted in steps (docs/adr/contracts/0051).
//!
//! `syntax` parses a pattern with `regex-syntax`. `nfa` matches any text, in steps at most
//! proportional to the text's length times the pattern's size. Most patterns also get a `dfa` for
//! ASCII text, which takes one lookup per byte.

mod dfa;
mod nfa;
mod syntax;

use self::{dfa::Dfa, nfa::Nfa};
use crate::values::{Evaluated, EvaluationError, steps::Steps};

/// The maximum length of a pattern, in bytes.
const PATTERN_BYTES_MAX: usize = 4_096;

#[derive(Debug)]
pub(crate) struct Pattern {
    /// The source text. It is empty for a pattern from `for_one_use`.
    text: Box<str>,
    nfa: Nfa,
    dfa: Option<Dfa>,
}

impl Pattern {
    /// Compiles a pattern that will be matched against many texts. The error describes the problem.
    pub(crate) fn compile(text: &str, steps: &mut Steps) -> Result<Pattern, String> {
        let pattern = Pattern::for_one_use(text, steps)?;
        let dfa = Dfa::of(&pattern.nfa, steps).map_err(|_| too_costly())?;
        Ok(Pattern { text: text.into(), dfa, ..pattern })
    }

    /// Compiles a pattern without building a DFA.
    pub(crate) fn for_one_use(text: &str, steps: &mut Steps) -> Result<Pattern, String> {
        if text.len() > PATTERN_BYTES_MAX {
            return Err(format!(
                "it has {} bytes, and the limit is {PATTERN_BYTES_MAX}",
                text.len()
            ));
        }
        Ok(Pattern {
            text: Box::default(),
            nfa: Nfa::of(&syntax::parse(text, steps)?, steps)?,
            dfa: None,
        })
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Whether the pattern matches anywhere in the text.
    #[inline]
    pub(crate) fn is_match(&self, text: &[u8], steps: &mut Steps) -> Evaluated<bool> {
        steps.inspect(text.len())?;
        match &self.dfa {
            Some(dfa) if text.is_ascii() => Ok(dfa.is_match(text)),
            _ => self.nfa.is_match(std::str::from_utf8(text).map_err(|_| NOT_UTF8)?, steps),
        }
    }
}

pub(crate) const NOT_UTF8: EvaluationError = EvaluationError::Failed("the bytes are not UTF-8");

fn too_costly() -> String {
    "it takes too many steps to compile".to_owned()
}
