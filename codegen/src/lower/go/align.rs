//! Aligns columns as gofmt does: each cell is padded to the widest in its run of consecutive lines.

/// A line of a block that gofmt aligns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Row {
    /// An unaligned line, such as a comment, which ends the current column run.
    Text(String),
    /// Nothing is printed, but columns end here.
    Break,
    /// Cells; the last one is not padded.
    Cells(Vec<String>),
}

/// The lines of a block.
pub(super) fn align(rows: &[Row]) -> Vec<String> {
    let mut lines = Vec::with_capacity(rows.len());
    for (row, widths) in rows.iter().zip(widths(rows)) {
        match row {
            Row::Text(text) => lines.push(text.clone()),
            Row::Break => {}
            Row::Cells(cells) => {
                let mut line = String::new();
                for (column, cell) in cells.iter().enumerate() {
                    line.push_str(cell);
                    if let Some(width) = widths.get(column) {
                        let padding = width + 1 - cell.chars().count();
                        line.extend(std::iter::repeat_n(' ', padding));
                    }
                }
                lines.push(line);
            }
        }
    }
    lines
}

/// For each line the widths of its columns but the last: that of the widest cell in the run of
/// lines around it.
fn widths(rows: &[Row]) -> Vec<Vec<usize>> {
    // The width of each run, and by column the run that the present line belongs to.
    let mut runs: Vec<usize> = Vec::new();
    let mut open: Vec<usize> = Vec::new();
    let mut runs_of = Vec::with_capacity(rows.len());
    for row in rows {
        let padded = match row {
            Row::Cells(cells) => &cells[..cells.len().saturating_sub(1)],
            Row::Text(_) | Row::Break => &[],
        };
        open.truncate(padded.len());
        for (column, cell) in padded.iter().enumerate() {
            if column == open.len() {
                open.push(runs.len());
                runs.push(0);
            }
            let width = &mut runs[open[column]];
            *width = (*width).max(cell.chars().count());
        }
        runs_of.push(open.clone());
    }
    runs_of.into_iter().map(|of| of.into_iter().map(|run| runs[run]).collect()).collect()
}

/// Formats a function with at most one statement, on one line if gofmt would allow it.
pub(super) fn function(head: &str, statement: &str) -> Vec<String> {
    const LONGEST: usize = 99;
    match statement {
        _ if head.len() + statement.len() > LONGEST => {
            let body = (!statement.is_empty()).then(|| format!("\t{statement}"));
            [Some(format!("{head} {{")), body, Some("}".to_owned())].into_iter().flatten().collect()
        }
        "" => vec![format!("{head} {{}}")],
        _ => vec![format!("{head} {{ {statement} }}")],
    }
}

/// Puts breaks between the lines of a literal where gofmt does: where the size of an expression or
/// key is out of proportion to those before it. `rows` are the elements with their sizes; a comment
/// has none.
pub(super) fn sections(rows: Vec<(Row, Option<usize>)>) -> Vec<Row> {
    const SMALL: usize = 40;
    const RATIO: f64 = 2.5;
    let mut out = Vec::with_capacity(rows.len());
    let mut previous = None;
    let mut logarithms = 0.0_f64;
    let mut count = 0_u32;
    let mut after_comment = false;
    for (row, size) in rows {
        let Some(size) = size else {
            out.push(row);
            after_comment = true;
            continue;
        };

        if let Some(previous) = previous {
            let breaks = if count == 0 || (previous <= SMALL && size <= SMALL) {
                false
            } else {
                let mean = (logarithms / f64::from(count)).exp();
                let ratio = f64::from(u32::try_from(size).unwrap_or(u32::MAX)) / mean;
                RATIO * ratio <= 1.0 || RATIO <= ratio
            };
            if breaks {
                out.push(Row::Break);
            }
            if breaks || after_comment {
                (logarithms, count) = (0.0, 0);
            }
        }

        logarithms += f64::from(u32::try_from(size).unwrap_or(u32::MAX)).ln();
        count += 1;
        (previous, after_comment) = (Some(size), false);
        out.push(row);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cells(cells: &[&str]) -> Row {
        Row::Cells(cells.iter().map(|cell| (*cell).to_owned()).collect())
    }

    #[test]
    fn a_column_is_as_wide_as_its_run_of_lines() {
        let rows = [
            cells(&["state", "T", "`tag`"]),
            Row::Text("// comment".to_owned()),
            cells(&["Long", "string", "`tag`", "// trailing"]),
            cells(&["A", "[]byte", "`longer`", "// trailing"]),
            cells(&["unknownFields", "U"]),
        ];
        let expected = [
            "state T `tag`",
            "// comment",
            "Long          string `tag`    // trailing",
            "A             []byte `longer` // trailing",
            "unknownFields U",
        ];
        assert_eq!(align(&rows), expected);
    }

    #[test]
    fn a_much_longer_or_shorter_key_starts_a_new_alignment_section() {
        let row = |size: usize| (cells(&["x"]), Some(size));
        let breaks = |sizes: &[usize]| {
            let rows = sections(sizes.iter().map(|size| row(*size)).collect());
            rows.iter().map(|row| if *row == Row::Break { '|' } else { 'x' }).collect::<String>()
        };
        assert_eq!(breaks(&[3, 40, 1]), "xxx");
        assert_eq!(breaks(&[10, 41]), "x|x");
        assert_eq!(breaks(&[30, 41, 50, 12]), "xxx|x");
        assert_eq!(breaks(&[19, 11, 66, 13]), "xx|x|x");
    }
}
