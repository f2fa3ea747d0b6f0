//! Measurements and their baselines, formatted as a text report or JSON lines.
//!
//! A measurement's name is stable: bounds in a `--check` file refer to it.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::pairs::median;
use qwerq_cli_support::failure::Failure;
use qwerq_cli_support::output::Output;
use qwerq_cli_support::output::table::{Overflow, Table};

/// The samples of one measurement.
#[derive(Debug, Clone)]
struct Measured {
    name: String,
    /// One value per round.
    values: Vec<f64>,
    unit: &'static str,
    /// Names of the baselines that this measurement is compared with.
    beside: Vec<String>,
}

/// A measurement as it is reported.
#[derive(Debug, Clone, PartialEq, Serialize)]
struct Measurement<'a> {
    /// Such as `publish.contract.per_s`.
    name: &'a str,
    /// The median, if it was measured more than once.
    value: f64,
    unit: &'static str,
    /// `value` as a multiple of each baseline from the same run.
    ratios: BTreeMap<&'a str, f64>,
}

/// All measurements of a run, in the order in which they were first measured.
#[derive(Debug, Clone, Default)]
pub(crate) struct Measurements {
    all: Vec<Measured>,
}

impl Measurements {
    pub(crate) fn add(&mut self, name: impl Into<String>, value: f64, unit: &'static str) {
        self.add_with_baselines(name, value, unit, &[]);
    }

    pub(crate) fn add_all(&mut self, values: Vec<(String, f64, &'static str)>) {
        for (name, value, unit) in values {
            self.add(name, value, unit);
        }
    }

    /// Adds a value, to be reported with its ratio to each of `others`. Those may be measured
    /// earlier or later in the run.
    pub(crate) fn add_with_baselines(
        &mut self,
        name: impl Into<String>,
        value: f64,
        unit: &'static str,
        others: &[&str],
    ) {
        let name = name.into();
        match self.all.iter_mut().find(|measurement| measurement.name == name) {
            Some(measurement) => measurement.values.push(value),
            None => {
                let beside = others.iter().map(|other| (*other).to_owned()).collect();
                self.all.push(Measured { name, values: vec![value], unit, beside });
            }
        }
    }

    pub(crate) fn value(&self, name: &str) -> Option<f64> {
        self.all.iter().find(|measurement| measurement.name == name).map(Measured::value)
    }

    fn measurements(&self) -> impl Iterator<Item = Measurement<'_>> {
        self.all.iter().map(|measured| {
            let value = measured.value();
            let ratio = |other: &'_ String| Some(value / self.value(other)?);
            let ratios = measured
                .beside
                .iter()
                .filter_map(|other| Some((other.as_str(), ratio(other)?)))
                .collect();
            Measurement { name: &measured.name, value, unit: measured.unit, ratios }
        })
    }

    /// Prints one JSON object per line.
    pub(crate) fn print_json(&self, output: &mut Output) -> Result<(), Failure> {
        self.measurements().try_for_each(|measurement| output.json(&measurement))
    }

    pub(crate) fn print_table(&self, output: &mut Output) -> Result<(), Failure> {
        let mut table = Table::new(&["FIGURE", ">VALUE", "UNIT", "BESIDE"])
            .with_overflow(&[("BESIDE", Overflow::KeepStart(16)), ("BESIDE", Overflow::Hide)]);
        for measurement in self.measurements() {
            let beside: Vec<String> = measurement
                .ratios
                .iter()
                .map(|(name, ratio)| format!("{ratio:.2} x {name}"))
                .collect();
            table.row(vec![
                measurement.name.to_owned(),
                readable(measurement.value),
                measurement.unit.to_owned(),
                beside.join(", "),
            ]);
        }
        table.print(output)
    }
}

impl Measured {
    fn value(&self) -> f64 {
        median(self.values.clone())
    }
}

/// Formats a number with two decimals below 100, and otherwise as an integer with thousands
/// separators.
pub(crate) fn readable(value: f64) -> String {
    if value.abs() < 100.0 {
        return format!("{value:.2}");
    }
    let whole = format!("{value:.0}");
    let mut text = String::new();
    for (i, digit) in whole.chars().enumerate() {
        if i > 0 && (whole.len() - i).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_use_the_median_of_each_measured_baseline() {
        let mut measurements = Measurements::default();
        measurements.add("machine.append_1024.per_s", 3_000_000.0, "msg/s");
        let beside = ["machine.append_1024.per_s", "absent"];
        measurements.add_with_baselines("publish.contract.per_s", 600_000.0, "msg/s", &beside);
        // The machine is measured repeatedly, and the median is used.
        measurements.add("machine.append_1024.per_s", 9_000_000.0, "msg/s");
        measurements.add("machine.append_1024.per_s", 2_900_000.0, "msg/s");
        let all: Vec<_> = measurements.measurements().collect();
        assert_eq!((all.len(), all[1].ratios.len()), (2, 1));
        assert!((all[1].ratios["machine.append_1024.per_s"] - 0.2).abs() < 1e-9);
    }

    #[test]
    fn numbers_get_two_decimals_or_thousands_separators() {
        for (value, text) in [(0.204, "0.20"), (99.5, "99.50"), (1234567.0, "1,234,567")] {
            assert_eq!(readable(value), text);
        }
    }
}
