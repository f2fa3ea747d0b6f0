//! An NFA over characters (Thompson's construction). A search follows all paths at once, without
//! backtracking.
//!
//! A class is one state however large it is, so `\pL{1,100}` is small. Nothing is captured: the
//! only question is whether a text matches.

use std::collections::HashMap;

use regex_syntax::hir::{Class, Hir, HirKind, Look};

use super::too_costly;
use crate::values::{Evaluated, steps::Steps};

/// The maximum number of states in a pattern. A counted repetition copies its states for each
/// count.
const STATES_MAX: usize = 10_000;

#[derive(Debug)]
pub(super) struct Nfa {
    pub(super) states: Vec<State>,
    /// The ordered ranges of each class.
    pub(super) classes: Vec<Box<[(char, char)]>>,
    pub(super) start: usize,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum State {
    Match,
    Class { class: usize, next: usize },
    Look { look: Look, next: usize },
    Either(usize, usize),
}

/// The characters on both sides of a position. `None` is the start or the end of the text.
#[derive(Clone, Copy)]
pub(super) struct Position {
    pub(super) before: Option<char>,
    pub(super) after: Option<char>,
}

/// The scratch buffers of a search.
pub(super) struct Search {
    /// The states that are still to be visited.
    pub(super) pending: Vec<usize>,
    /// The class and the next state of each state that waits for a character.
    waiting: Vec<(usize, usize)>,
    /// For each state, the last round that has visited it.
    visited: Vec<usize>,
    round: usize,
}

impl Nfa {
    pub(super) fn of(hir: &Hir, steps: &mut Steps) -> Result<Nfa, String> {
        let nfa = Nfa { states: vec![State::Match], classes: Vec::new(), start: 0 };
        let mut builder = Builder { nfa, classes: HashMap::new(), steps };
        builder.nfa.start = builder.before(hir, 0)?;
        Ok(builder.nfa)
    }

    pub(super) fn search(&self) -> Search {
        Search {
            pending: Vec::new(),
            waiting: Vec::new(),
            visited: vec![0; self.states.len()],
            round: 0,
        }
    }

    pub(super) fn is_match(&self, text: &str, steps: &mut Steps) -> Evaluated<bool> {
        steps.allocate(self.states.len() / 4)?;
        let mut search = self.search();
        let mut chars = text.chars();
        let mut before = None;
        loop {
            let after = chars.next();
            if self.advance(&mut search, Position { before, after }, steps)? {
                return Ok(true);
            }
            if after.is_none() {
                return Ok(false);
            }
            before = after;
        }
    }

    /// Returns whether a match ends at the position. If not, `pending` becomes the states after the
    /// next character.
    pub(super) fn advance(
        &self,
        search: &mut Search,
        position: Position,
        steps: &mut Steps,
    ) -> Evaluated<bool> {
        search.round += 1;
        search.waiting.clear();
        // A match may begin anywhere.
        search.pending.push(self.start);
        while let Some(state) = search.pending.pop() {
            if std::mem::replace(&mut search.visited[state], search.round) == search.round {
                continue;
            }
            steps.charge(1)?;
            match self.states[state] {
                State::Match => return Ok(true),
                State::Class { class, next } => search.waiting.push((class, next)),
                State::Look { look, next } => {
                    search.pending.extend(position.has(look).then_some(next))
                }
                State::Either(first, second) => search.pending.extend([first, second]),
            }
        }

        if let Some(c) = position.after {
            search.pending.extend(
                search
                    .waiting
                    .iter()
                    .filter(|(class, _)| contains(&self.classes[*class], c))
                    .map(|(_, next)| *next),
            );
        }
        Ok(false)
    }
}

pub(super) fn contains(ranges: &[(char, char)], c: char) -> bool {
    ranges.get(ranges.partition_point(|(_, last)| *last < c)).is_some_and(|(first, _)| *first <= c)
}

impl Position {
    fn has(self, look: Look) -> bool {
        let is_word = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric() || c == '_');
        match look {
            Look::Start => self.before.is_none(),
            Look::End => self.after.is_none(),
            Look::StartLF => matches!(self.before, None | Some('\n')),
            Look::EndLF => matches!(self.after, None | Some('\n')),
            Look::WordAscii => is_word(self.before) != is_word(self.after),
            Look::WordAsciiNegate => is_word(self.before) == is_word(self.after),
            // The syntax of RE2 has no others.
            _ => false,
        }
    }
}

struct Builder<'s> {
    nfa: Nfa,
    classes: HashMap<Vec<(char, char)>, usize>,
    steps: &'s mut Steps,
}

impl Builder<'_> {
    /// Adds the states of `hir`, which lead to `next`. Returns the first one.
    fn before(&mut self, hir: &Hir, mut next: usize) -> Result<usize, String> {
        self.steps.charge(4).map_err(|_| too_costly())?;
        match hir.kind() {
            HirKind::Empty => Ok(next),
            HirKind::Literal(literal) => String::from_utf8_lossy(&literal.0)
                .chars()
                .rev()
                .try_fold(next, |next, c| self.class(vec![(c, c)], next)),
            HirKind::Class(Class::Unicode(class)) => {
                self.class(class.iter().map(|range| (range.start(), range.end())).collect(), next)
            }
            HirKind::Class(Class::Bytes(class)) => self.class(
                class.iter().map(|range| (range.start().into(), range.end().into())).collect(),
                next,
            ),
            HirKind::Look(look) => self.add(State::Look { look: *look, next }),
            HirKind::Capture(capture) => self.before(&capture.sub, next),
            HirKind::Concat(parts) => {
                parts.iter().rev().try_fold(next, |next, part| self.before(part, next))
            }
            HirKind::Alternation(choices) => {
                let mut first = None;
                for choice in choices {
                    let choice = self.before(choice, next)?;
                    first =
                        Some(first.map_or(Ok(choice), |others| {
                            self.add(State::Either(choice, others))
                        })?);
                }
                Ok(first.unwrap_or(next))
            }
            HirKind::Repetition(repetition) => {
                let end = next;
                if let Some(max) = repetition.max {
                    for _ in repetition.min..max {
                        let once_more = self.before(&repetition.sub, next)?;
                        next = self.add(State::Either(once_more, end))?;
                    }
                } else {
                    next = self.add(State::Match)?;
                    self.nfa.states[next] = State::Either(self.before(&repetition.sub, next)?, end);
                }
                (0..repetition.min).try_fold(next, |next, _| self.before(&repetition.sub, next))
            }
        }
    }

    fn class(&mut self, ranges: Vec<(char, char)>, next: usize) -> Result<usize, String> {
        self.steps.charge(ranges.len()).map_err(|_| too_costly())?;
        let classes = &mut self.nfa.classes;
        let class = *self.classes.entry(ranges).or_insert_with_key(|ranges| {
            classes.push(ranges.as_slice().into());
            classes.len() - 1
        });
        self.add(State::Class { class, next })
    }

    fn add(&mut self, state: State) -> Result<usize, String> {
        if self.nfa.states.len() == STATES_MAX {
            return Err(format!(
                "it has more than {STATES_MAX} states when its repetitions are written out"
            ));
        }
        self.steps.hold(2).map_err(|_| too_costly())?;
        self.nfa.states.push(state);
        Ok(self.nfa.states.len() - 1)
    }
}
