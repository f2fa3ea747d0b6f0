//! Parses `--memory-limit`.
//!
//! A deployment often passes one variable to both its container engine and the broker. So unlike
//! other sizes, this one accepts the spellings of Docker, Kubernetes and systemd.

use qwerq_broker::MEMORY_LIMIT_MIN;
use qwerq_proto::size;

/// The unit prefixes, in the order of their powers.
const PREFIXES: [&str; 7] = ["", "k", "m", "g", "t", "p", "e"];

/// The value of `--memory-limit`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LimitSetting {
    /// The container's limit, if it has one.
    Auto,
    /// No limit, even in a container.
    None,
    /// A size in bytes. `512M` is `binary` to Docker and systemd, but `decimal` to Kubernetes. The
    /// two are equal for a spelling such as `512Mi`.
    Size { binary: u64, decimal: u64 },
}

impl LimitSetting {
    /// Parses a limit. A percentage refers to `machine`, the physical memory in bytes.
    pub(super) fn parse(text: &str, machine: Option<u64>) -> Result<LimitSetting, String> {
        let spelling = text.trim().to_ascii_lowercase();
        let bytes = |kilo| {
            parse_bytes(&spelling, kilo, machine).ok_or_else(|| {
                format!("'{text}' is not a memory limit; write it as 512MiB, 512m, auto or none")
            })
        };
        match spelling.as_str() {
            "auto" => Ok(LimitSetting::Auto),
            "none" | "infinity" | "max" | "-1" => Ok(LimitSetting::None),
            _ => match bytes(1024.0)? {
                0 => Ok(LimitSetting::None),
                1..MEMORY_LIMIT_MIN => {
                    let least = size::format(MEMORY_LIMIT_MIN);
                    Err(format!("'{text}' is too small; use at least {least}, or none"))
                }
                binary => Ok(LimitSetting::Size { binary, decimal: bytes(1000.0)? }),
            },
        }
    }
}

/// Parses a lowercase size or percentage. `kilo` is the base of units without an `i`.
#[expect(clippy::cast_possible_truncation, reason = "the number is rounded, and its range checked")]
fn parse_bytes(text: &str, kilo: f64, machine: Option<u64>) -> Option<u64> {
    let number = text.trim_end_matches(|last: char| last.is_ascii_alphabetic() || last == '%');
    let unit_bytes = match &text[number.len()..] {
        "%" => machine? as f64 / 100.0,
        unit => parse_unit(unit, kilo)?,
    };
    let bytes = number.trim_end().parse::<f64>().ok()? * unit_bytes;
    (0.0..=u64::MAX as f64).contains(&bytes).then_some(bytes.ceil() as u64)
}

/// Returns the bytes of a unit such as `m`, `mb`, `mi` or `mib`.
fn parse_unit(unit: &str, kilo: f64) -> Option<f64> {
    let unit = unit.strip_suffix('b').unwrap_or(unit);
    let (prefix, base) = match unit.strip_suffix('i') {
        Some(prefix) if !prefix.is_empty() => (prefix, 1024.0),
        _ => (unit, kilo),
    };
    let (power, _) = (0..).zip(PREFIXES).find(|(_, known)| *known == prefix)?;
    Some(base.powi(power))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<LimitSetting, String> {
        LimitSetting::parse(text, Some(100 << 30))
    }

    #[test]
    fn sizes_of_docker_kubernetes_and_systemd_are_accepted() {
        let binary = 512 << 20;
        for text in ["512MiB", "512Mi", "0.5Gi", "536870912b", "536.870912e6", "0.5%", "512Mi\r"] {
            assert_eq!(parse(text), Ok(LimitSetting::Size { binary, decimal: binary }), "{text}");
        }
        for text in ["512m", "512M", "512mb", "512 MB"] {
            let decimal = 512_000_000;
            assert_eq!(parse(text), Ok(LimitSetting::Size { binary, decimal }), "{text}");
        }
        let largest = LimitSetting::Size { binary: u64::MAX, decimal: u64::MAX };
        assert_eq!(parse("18446744073709551615"), Ok(largest));
        for text in ["none", "0", "0m", "-1", "infinity", "max"] {
            assert_eq!(parse(text), Ok(LimitSetting::None), "{text}");
        }
    }

    #[test]
    fn malformed_or_tiny_limit_is_refused() {
        for text in ["", "m", "nan", "-2g", "1,5g", "512x", "99E", "1e999", "512", "0.5", "16m"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
