//! Judges the measured figures, and formats them as a Markdown table.

use std::collections::BTreeMap;

use super::Figure;
use super::recorded::Recorded;

/// A combination of versions that each run measures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Column {
    ThisBuild,
    /// The last release's client on this build's broker.
    OldClient,
}

impl Column {
    const ALL: [Column; 2] = [Column::ThisBuild, Column::OldClient];

    fn title(self) -> &'static str {
        match self {
            Column::ThisBuild => "this build",
            Column::OldClient => "old client",
        }
    }
}

/// The measured figures of one row.
pub(super) struct Scores {
    row: &'static str,
    columns: BTreeMap<Column, Vec<Figure>>,
}

impl Scores {
    pub(super) fn new(row: &'static str) -> Scores {
        Scores { row, columns: BTreeMap::new() }
    }

    pub(super) fn insert(&mut self, column: Column, figures: Vec<Figure>) {
        self.columns.insert(column, figures);
    }

    /// Describes each figure that fails.
    pub(super) fn failures(&self, recorded: &Recorded) -> Vec<String> {
        self.columns.keys().flat_map(|column| self.failures_in(*column, recorded)).collect()
    }

    /// Describes each figure of one column that fails.
    pub(super) fn failures_in(&self, column: Column, recorded: &Recorded) -> Vec<String> {
        let mut failures = Vec::new();
        for figure in &self.columns[&column] {
            if let Some(verdict) = self.verdict(column, figure, recorded) {
                let Figure { name, value, .. } = figure;
                failures.push(format!(
                    "{}, {}: {name} = {value}: {verdict}",
                    self.row,
                    column.title()
                ));
            }
        }
        failures
    }

    /// Returns why a figure fails, or `None` if it passes.
    fn verdict(
        &self,
        column: Column,
        figure: &Figure,
        recorded: &Recorded,
    ) -> Option<&'static str> {
        match recorded.value(self.row, &figure.name) {
            None => Some("not recorded"),
            Some(released) if figure.is_worse_than(released) => Some("worse"),
            Some(_) if column == Column::ThisBuild && figure.misses_target() => Some("missed"),
            Some(_) => None,
        }
    }

    /// Returns one line of cells for each figure.
    fn lines(&self, recorded: &Recorded) -> Vec<Vec<String>> {
        let mut lines = Vec::new();
        for (index, figure) in self.columns[&Column::ThisBuild].iter().enumerate() {
            let row = if index == 0 { self.row } else { "" };
            let mut cells = vec![row.to_owned(), figure.name.clone()];
            let released = recorded.value(self.row, &figure.name);
            cells.push(released.map(|value| value.to_string()).unwrap_or_default());
            for column in Column::ALL {
                cells.push(self.cell(column, index, recorded).unwrap_or_default());
            }
            cells.push(figure.target_text());
            lines.push(cells);
        }
        lines
    }

    fn cell(&self, column: Column, index: usize, recorded: &Recorded) -> Option<String> {
        let figure = self.columns.get(&column)?.get(index)?;
        Some(match self.verdict(column, figure, recorded) {
            Some(verdict) => format!("{} ({verdict})", figure.value),
            None => figure.value.to_string(),
        })
    }
}

/// Returns the table, with aligned columns.
pub(super) fn format(scores: &[Scores], recorded: &Recorded) -> String {
    let mut titles = vec!["row", "figure", &recorded.release];
    titles.extend(Column::ALL.map(Column::title));
    titles.push("target");

    let mut lines: Vec<Vec<String>> = vec![titles.iter().map(|&title| title.into()).collect()];
    lines.push(vec!["---".to_owned(); titles.len()]);
    lines.extend(scores.iter().flat_map(|row| row.lines(recorded)));

    let width_of = |index: usize| lines.iter().map(|cells| cells[index].len()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..titles.len()).map(width_of).collect();
    let mut table = String::new();
    for cells in &lines {
        for (cell, width) in cells.iter().zip(&widths) {
            table.push_str(&format!("| {cell:<width$} "));
        }
        table.push_str("|\n");
    }
    table
}
