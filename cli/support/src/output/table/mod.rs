//! Human-readable tables with aligned columns and, on a terminal, a bold header. Programs should
//! use `--json`.
//!
//! On a narrow terminal, `layout` shrinks or hides columns in the order that the caller specifies.
//! Piped output is never truncated.

mod layout;

use qwerq_proto::printable;
use unicode_width::UnicodeWidthStr;

use crate::failure::Failure;
use crate::output::{self, Output};

pub use layout::Overflow;
use layout::{GAP, Shown};

/// A table with a header. Every row has one cell per column.
pub struct Table {
    head: Vec<&'static str>,
    right: Vec<bool>,
    rows: Vec<Vec<String>>,
    /// The columns to shrink or hide, least important first.
    overflow: Vec<(usize, Overflow)>,
}

impl Table {
    /// A table with these columns; a name that starts with `>` is aligned to the right, as numbers
    /// are.
    pub fn new(columns: &[&'static str]) -> Table {
        Table {
            head: columns.iter().map(|name| name.trim_start_matches('>')).collect(),
            right: columns.iter().map(|name| name.starts_with('>')).collect(),
            rows: Vec::new(),
            overflow: Vec::new(),
        }
    }

    /// Sets the columns to shrink or hide on a narrow terminal, least important first.
    pub fn with_overflow(mut self, overflow: &[(&'static str, Overflow)]) -> Table {
        let column = |name: &str| {
            self.head.iter().position(|head| *head == name).expect("the table has this column")
        };
        self.overflow = overflow.iter().map(|(name, rule)| (column(name), *rule)).collect();
        self
    }

    /// Adds a row. Control characters in its cells are escaped, so they cannot break the layout.
    pub fn row(&mut self, cells: Vec<String>) {
        debug_assert_eq!(cells.len(), self.head.len());
        self.rows.push(cells.into_iter().map(|cell| printable::line(&cell).into_owned()).collect());
    }

    /// Prints the table. On a terminal it is coloured and, where possible, fitted to the width.
    pub fn print(&self, output: &mut Output) -> Result<(), Failure> {
        for line in self.lines(output::colour(), output::columns()) {
            output.bytes_line(line)?;
        }
        Ok(())
    }

    /// Renders the table within `max_width` terminal columns, or without a limit if that is `None`.
    fn lines(&self, colour: bool, max_width: Option<usize>) -> Vec<String> {
        let natural: Vec<usize> = (0..self.head.len())
            .map(|column| {
                let cells = self.rows.iter().map(|row| row[column].width());
                cells.chain([self.head[column].len()]).max().unwrap_or(0)
            })
            .collect();
        let shown = layout::fit(&natural, &self.overflow, max_width.unwrap_or(usize::MAX));
        let style = |code: &str, line: String| {
            if colour { format!("\x1b[{code}m{line}\x1b[0m") } else { line }
        };
        let head = style("1", self.line(self.head.iter().copied(), &shown));
        let rows = self.rows.iter().map(|row| self.line(row.iter().map(String::as_str), &shown));
        let left_out: Vec<&str> = self
            .head
            .iter()
            .zip(&shown)
            .filter(|(_, shown)| shown.is_none())
            .map(|(name, _)| *name)
            .collect();
        let note = (!left_out.is_empty())
            .then(|| style("2", format!("(no room for {})", left_out.join(", "))));
        std::iter::once(head).chain(rows).chain(note).collect()
    }

    fn line<'a>(&self, cells: impl Iterator<Item = &'a str>, shown: &[Option<Shown>]) -> String {
        let mut line = String::new();
        for ((cell, shown), right) in cells.zip(shown).zip(&self.right) {
            let Some(shown) = shown else { continue };
            let cell = shortened(cell, shown);
            let padding = " ".repeat(shown.width.saturating_sub(cell.width()));
            let (before, after) = if *right { (padding.as_str(), "") } else { ("", &*padding) };
            line.push_str(&format!("{before}{cell}{after}{:GAP$}", ""));
        }
        line.trim_end().to_owned()
    }
}

/// Formats a duration in the largest unit in which it is at least 2.
pub fn age(ms: u64) -> String {
    let units = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000)];
    let (unit, unit_ms) =
        units.into_iter().find(|(_, unit_ms)| ms >= 2 * unit_ms).unwrap_or(("s", 1_000));
    format!("{}{unit}", ms / unit_ms)
}

/// Truncates a cell to the width of its column.
fn shortened(cell: &str, shown: &Shown) -> String {
    if cell.width() <= shown.width {
        return cell.to_owned();
    }

    // The ellipsis takes one column.
    let fits = |part: &str| part.width() < shown.width;
    let cuts: Vec<usize> = cell.char_indices().map(|(at, _)| at).chain([cell.len()]).collect();
    if shown.keeps_end {
        let first = cuts.partition_point(|at| !fits(&cell[*at..]));
        format!("…{}", &cell[cuts[first.min(cuts.len() - 1)]..])
    } else {
        let count = cuts.partition_point(|at| fits(&cell[..*at]));
        format!("{}…", &cell[..cuts[count.saturating_sub(1)]])
    }
}

#[cfg(test)]
mod tests {
    use super::{Overflow, Table};

    #[test]
    fn columns_are_aligned_and_colour_is_optional() {
        let mut table = Table::new(&["QUEUE", ">DEPTH"]);
        table.row(vec!["orders.created".into(), "7".into()]);
        table.row(vec!["ä".into(), "1200".into()]);
        assert_eq!(
            table.lines(false, None),
            ["QUEUE           DEPTH", "orders.created      7", "ä                1200"]
        );
        assert_eq!(table.lines(true, None)[0], "\u{1b}[1mQUEUE           DEPTH\u{1b}[0m");
    }

    fn wide() -> Table {
        let overflow = [
            ("BY", Overflow::Hide),
            ("MESSAGE", Overflow::KeepEnd(8)),
            ("QUEUE", Overflow::KeepStart(6)),
        ];
        let mut table = Table::new(&["QUEUE", "MESSAGE", ">DEPTH", "BY"]).with_overflow(&overflow);
        table.row(vec![
            "orders.created".into(),
            "shop.v1.Örder".into(),
            "7".into(),
            "jonas@laptop".into(),
        ]);
        table
    }

    #[test]
    fn wide_characters_take_two_columns_and_combining_marks_none() {
        let table = |rule: Overflow| {
            let mut table = Table::new(&["KEY", ">N"]).with_overflow(&[("KEY", rule)]);
            table.row(vec!["注文番号".into(), "1".into()]);
            table.row(vec!["e\u{301}🧀".into(), "2".into()]);
            table
        };
        assert_eq!(
            table(Overflow::KeepStart(3)).lines(false, None),
            ["KEY       N", "注文番号  1", "e\u{301}🧀       2"]
        );
        assert_eq!(table(Overflow::KeepStart(3)).lines(false, Some(9))[1], "注文…   1");
        assert_eq!(table(Overflow::KeepEnd(3)).lines(false, Some(8))[1], "…番号  1");
    }

    #[test]
    fn a_table_without_a_width_limit_is_not_truncated() {
        assert_eq!(
            wide().lines(false, None)[1],
            "orders.created  shop.v1.Örder      7  jonas@laptop"
        );
    }

    #[test]
    fn a_narrow_table_hides_columns_and_lists_them() {
        assert_eq!(
            wide().lines(false, Some(32)),
            [
                "QUEUE           MESSAGE    DEPTH",
                "orders.created  …v1.Örder      7",
                "(no room for BY)"
            ]
        );
        assert_eq!(wide().lines(false, Some(30))[1], "orders.creat…  …1.Örder      7");
        assert_eq!(wide().lines(true, Some(30))[2], "\u{1b}[2m(no room for BY)\u{1b}[0m");
    }

    #[test]
    fn lines_fit_every_width_down_to_the_minimum() {
        for max_width in 23..60 {
            for line in &wide().lines(false, Some(max_width))[..2] {
                assert!(line.chars().count() <= max_width, "{max_width}: {line:?}");
            }
        }
    }
}
