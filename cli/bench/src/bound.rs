//! `--check FILE`: thresholds for measurements, expressed as multiples of other measurements from
//! the same run, so that they hold on slow machines too.
//!
//! docs/bench-check.toml is such a file.

use std::path::Path;

use serde::Deserialize;

use crate::measurement::{Measurements, readable};
use qwerq_cli_support::failure::Failure;

/// A file of bounds.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Bounds {
    #[serde(rename = "bound")]
    bounds: Vec<Bound>,
}

/// Requires `measurement` to be at least, or at most, `factor * of + plus`. Without `of`, the factor is
/// an absolute limit.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Bound {
    #[serde(rename = "figure")]
    measurement: String,
    at_least: Option<f64>,
    at_most: Option<f64>,
    of: Option<String>,
    #[serde(default)]
    plus: f64,
    why: Option<String>,
}

impl Bounds {
    pub(crate) fn read(path: &Path) -> Result<Bounds, Failure> {
        let shown = path.display();
        let text = qwerq_cli_support::input::text::file(path)
            .map_err(|error| Failure::usage(format!("cannot read the bounds {shown}: {error}")))?;
        Bounds::parse(&text).map_err(|why| {
            Failure::usage(format!("the bounds file {shown} is invalid")).excerpt(why)
        })
    }

    fn parse(text: &str) -> Result<Bounds, String> {
        let bounds: Bounds = toml::from_str(text).map_err(|error| error.to_string())?;
        match bounds.bounds.iter().find(|bound| bound.at_least.is_some() == bound.at_most.is_some())
        {
            Some(bound) => {
                Err(format!("{}: set exactly one of at_least and at_most", bound.measurement))
            }
            None => Ok(bounds),
        }
    }

    /// Returns a verdict for each bound, and whether all of them hold. With `all_measured`, a
    /// missing measurement violates its bound.
    pub(crate) fn check(
        &self,
        measurements: &Measurements,
        all_measured: bool,
    ) -> (Vec<String>, bool) {
        let mut sentences = Vec::new();
        let mut hold = true;
        for bound in &self.bounds {
            let (verdict, holds) = match bound.check(measurements) {
                Some((true, detail)) => (format!("holds: {detail}"), true),
                Some((false, detail)) => (format!("BROKEN: {detail}"), false),
                None => (format!("not measured: {}", bound.measurement), !all_measured),
            };
            hold &= holds;
            sentences.push(match &bound.why {
                Some(why) => format!("{verdict} ({why})"),
                None => verdict,
            });
        }
        (sentences, hold)
    }
}

impl Bound {
    fn check(&self, measurements: &Measurements) -> Option<(bool, String)> {
        let value = measurements.value(&self.measurement)?;
        let base = self.of.as_ref().map_or(Some(1.0), |of| measurements.value(of))?;
        let (limit, holds, word) = match (self.at_least, self.at_most) {
            (Some(factor), _) => {
                let limit = factor * base + self.plus;
                (limit, value >= limit, "at least")
            }
            (None, factor) => {
                let limit = factor? * base + self.plus;
                (limit, value <= limit, "at most")
            }
        };
        let value = readable(value);
        let limit = readable(limit);
        Some((holds, format!("{} is {value}, must be {word} {limit}", self.measurement)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(bound: &str) -> (String, bool) {
        let mut measurements = Measurements::default();
        measurements.add("machine.append_1.p50_us", 113.0, "us");
        measurements.add("latency.fsync.p50_us", 300.0, "us");
        let bounds = Bounds::parse(&format!("[[bound]]\n{bound}")).expect("a good bound");
        let (sentences, hold) = bounds.check(&measurements, true);
        (sentences.concat(), hold)
    }

    #[test]
    fn a_bound_is_a_multiple_of_another_measurement() {
        for (bound, holds) in [
            ("figure = 'latency.fsync.p50_us'\nat_most = 1000.0", true),
            ("figure = 'latency.fsync.p50_us'\nat_most = 299.0", false),
            (
                "figure = 'latency.fsync.p50_us'\nat_most = 2.0\nof = 'machine.append_1.p50_us'\n\
                 plus = 100.0",
                true,
            ),
            (
                "figure = 'latency.fsync.p50_us'\nat_least = 3.0\nof = 'machine.append_1.p50_us'",
                false,
            ),
            ("figure = 'publish.per_s'\nat_least = 1.0", false),
        ] {
            let (sentence, hold) = checked(bound);
            assert_eq!(hold, holds, "{sentence}");
        }
    }

    #[test]
    fn a_violated_bound_reports_its_measurement_and_limit() {
        let (sentence, _) = checked("figure = 'latency.fsync.p50_us'\nat_most = 200.0\nwhy = 'x'");
        assert_eq!(sentence, "BROKEN: latency.fsync.p50_us is 300, must be at most 200 (x)");
    }

    #[test]
    fn a_bound_without_exactly_one_limit_is_refused() {
        for bound in ["figure = 'a'", "figure = 'a'\nat_least = 1.0\nat_most = 2.0"] {
            assert!(Bounds::parse(&format!("[[bound]]\n{bound}")).is_err());
        }
    }

    #[test]
    fn the_committed_bounds_file_parses() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/bench-check.toml");
        assert!(Bounds::read(&path).is_ok());
    }
}
