//! Fits a table to the terminal width by shrinking or hiding columns.
//!
//! The layout depends only on column widths and priorities.

/// How a column is reduced when the table is too wide.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overflow {
    /// The column is hidden.
    Hide,
    /// Cells are truncated at the end, to no fewer than this many characters.
    KeepStart(usize),
    /// Cells are truncated at the start, to no fewer than this many characters. This suits
    /// qualified names, whose end is the most informative part.
    KeepEnd(usize),
}

/// How a column is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Shown {
    pub(super) width: usize,
    /// Whether truncation keeps the end of the text.
    pub(super) keeps_end: bool,
}

/// Characters between two columns.
pub(super) const GAP: usize = 2;

/// Fits columns into `max_width` characters; `None` marks a hidden column. Applies `overflow` in order until
/// the table fits, then returns spare width to truncated columns, last first. The table may still
/// be too wide after all rules.
pub(super) fn fit(
    natural: &[usize],
    overflow: &[(usize, Overflow)],
    max_width: usize,
) -> Vec<Option<Shown>> {
    let mut shown: Vec<_> =
        natural.iter().map(|width| Some(Shown { width: *width, keeps_end: false })).collect();
    let mut applied = 0;
    while let Some((column, rule)) = overflow.get(applied).filter(|_| total(&shown) > max_width) {
        let shortened = |min_width: usize, keeps_end| Shown {
            width: natural[*column].min(min_width),
            keeps_end,
        };
        shown[*column] = match rule {
            Overflow::Hide => None,
            Overflow::KeepStart(min_width) => Some(shortened(*min_width, false)),
            Overflow::KeepEnd(min_width) => Some(shortened(*min_width, true)),
        };
        applied += 1;
    }

    for (column, _) in overflow[..applied].iter().rev() {
        let spare = max_width.saturating_sub(total(&shown));
        if let Some(shown) = &mut shown[*column] {
            shown.width = natural[*column].min(shown.width + spare);
        }
    }
    shown
}

fn total(shown: &[Option<Shown>]) -> usize {
    let columns = shown.iter().flatten();
    columns.map(|column| column.width + GAP).sum::<usize>().saturating_sub(GAP)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the widths of three columns that need 10 + 2 + 20 + 2 + 30 = 64 characters. The last
    /// is truncated first, and then the middle one is hidden.
    fn widths(max_width: usize) -> [Option<usize>; 3] {
        let overflow =
            [(2, Overflow::KeepEnd(12)), (1, Overflow::Hide), (0, Overflow::KeepStart(5))];
        let shown = fit(&[10, 20, 30], &overflow, max_width);
        [0, 1, 2].map(|column: usize| shown[column].map(|shown| shown.width))
    }

    #[test]
    fn a_table_that_fits_is_unchanged() {
        assert_eq!(widths(64), [Some(10), Some(20), Some(30)]);
        assert_eq!(widths(usize::MAX), [Some(10), Some(20), Some(30)]);
    }

    #[test]
    fn columns_shrink_in_order_and_no_further_than_needed() {
        assert_eq!(widths(63), [Some(10), Some(20), Some(29)]);
        assert_eq!(widths(46), [Some(10), Some(20), Some(12)]);
        // Hiding a column frees width for the column that was truncated earlier.
        assert_eq!(widths(45), [Some(10), None, Some(30)]);
        assert_eq!(widths(24), [Some(10), None, Some(12)]);
        assert_eq!(widths(23), [Some(9), None, Some(12)]);
        assert_eq!(widths(3), [Some(5), None, Some(12)]);
    }

    #[test]
    fn a_column_below_its_minimum_width_is_unchanged() {
        let shown = fit(&[4, 9], &[(0, Overflow::KeepStart(6)), (1, Overflow::Hide)], 10);
        assert_eq!(shown, [Some(Shown { width: 4, keeps_end: false }), None]);
    }
}
