//! A DFA for ASCII text, built by subset construction. Each row is a set of NFA states, and each
//! column an equivalence class of bytes.

use std::collections::HashMap;

use regex_syntax::hir::Look;

use super::nfa::{Nfa, Position, State, contains};
use crate::values::{Evaluated, steps::Steps};

/// The maximum steps for building a DFA. A pattern that needs more uses only its NFA.
const STEPS_MAX: u64 = 500_000;

/// The accepting state. Every byte leads back to it.
const MATCHED: u16 = 0;

#[derive(Debug)]
pub(super) struct Dfa {
    /// The column of each byte.
    columns: [u8; 128],
    /// The transition table in row-major order. Each cell holds the offset of the next row. A row's
    /// last cell is for the end of the text.
    cells: Box<[u16]>,
    width: u16,
}

impl Dfa {
    /// Builds the DFA. Returns `None` if it would be too large, or if the pattern has an assertion
    /// other than the start or the end of the text.
    pub(super) fn of(nfa: &Nfa, steps: &mut Steps) -> Evaluated<Option<Dfa>> {
        if nfa.states.iter().any(|state| matches!(state, State::Look { look, .. } if !matches!(look, Look::Start | Look::End))) {
            return Ok(None);
        }
        let mut own = Steps::new(STEPS_MAX);
        let dfa = Dfa::build(nfa, &mut own);
        steps.charge(usize::try_from(STEPS_MAX - own.left()).unwrap_or(usize::MAX))?;
        Ok(dfa)
    }

    fn build(nfa: &Nfa, steps: &mut Steps) -> Option<Dfa> {
        steps.charge(128 * (8 + nfa.classes.len())).ok()?;
        let mut columns = [0; 128];
        let mut examples = Vec::new();
        let mut known = HashMap::new();
        for byte in 0..128u8 {
            let classes: Vec<bool> =
                nfa.classes.iter().map(|ranges| contains(ranges, byte.into())).collect();
            let column = *known.entry(classes).or_insert_with(|| {
                examples.push(Some(char::from(byte)));
                examples.len() - 1
            });
            columns[usize::from(byte)] = u8::try_from(column).ok()?;
        }
        examples.push(None);

        let width = examples.len();
        let mut cells = vec![MATCHED; width];
        let mut search = nfa.search();
        // Row 1 is the start of the text. It differs from all other rows, because `^` matches only
        // there.
        let mut rows: Vec<Vec<usize>> = vec![Vec::new(), Vec::new()];
        let mut offsets: HashMap<Vec<usize>, u16> = HashMap::new();
        while let Some(states) = rows.get(cells.len() / width).cloned() {
            let before = (cells.len() > width).then_some(' ');
            for &after in &examples {
                steps.charge(8 + 2 * states.len()).ok()?;
                search.pending.clone_from(&states);
                if nfa.advance(&mut search, Position { before, after }, steps).ok()? {
                    cells.push(MATCHED);
                    continue;
                }
                search.pending.sort_unstable();
                search.pending.dedup();
                if !offsets.contains_key(&search.pending) {
                    offsets.insert(search.pending.clone(), u16::try_from(rows.len() * width).ok()?);
                    rows.push(search.pending.clone());
                }
                cells.push(offsets[&search.pending]);
            }
        }
        Some(Dfa { columns, cells: cells.into(), width: u16::try_from(width).ok()? })
    }

    /// The text must be ASCII.
    #[inline]
    pub(super) fn is_match(&self, text: &[u8]) -> bool {
        let next = |row: u16, byte: &u8| {
            self.cells[usize::from(row) + usize::from(self.columns[usize::from(byte & 0x7f)])]
        };
        let row = text.iter().fold(self.width, next);
        self.cells[usize::from(row) + usize::from(self.width) - 1] == MATCHED
    }
}
