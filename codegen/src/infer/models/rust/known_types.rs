//! The types of the standard library and of other crates that the Rust client converts.

use super::item::{SLICE, last_segment};

/// The crates whose type names [`protobuf_type`] knows.
const CRATES: [&str; 11] = [
    "alloc",
    "bytes",
    "chrono",
    "core",
    "jiff",
    "prost",
    "qwerq",
    "serde_json",
    "std",
    "time",
    "uuid",
];

/// Returns the protobuf type for a Rust path, whose first type argument is named `argument`.
pub(super) fn protobuf_type(path: &str, argument: &str) -> Option<String> {
    let name = last_segment(path);
    let is_from = |name: &str| path.split("::").any(|segment| segment == name);
    let well_known = match (name, argument) {
        _ if is_from("prost_types") => name,
        // Database crates re-export `Uuid`, and its name is unambiguous.
        ("Uuid", _) => return Some("string".to_owned()),
        ("DateTime", "Utc") => "Timestamp",
        _ if name != path && !CRATES.into_iter().any(is_from) => return None,
        ("()", _) => "Empty",
        ("SystemTime" | "OffsetDateTime" | "UtcDateTime", _) => "Timestamp",
        ("Timestamp", _) if is_from("jiff") => "Timestamp",
        ("Duration" | "TimeDelta" | "SignedDuration", _) => "Duration",
        ("Value", _) if is_from("serde_json") => "Value",
        ("Map", _) if is_from("serde_json") => "Struct",
        ("DateTime", "FixedOffset") => return Some("string".to_owned()),
        _ => return scalar(name).map(str::to_owned),
    };
    Some(format!("google.protobuf.{well_known}"))
}

/// Whether the `Default` of a type with this name is also the value of an unset field.
pub(super) fn is_zero_by_default(name: &str) -> bool {
    let has_no_zero = name.starts_with("NonZero") || name.starts_with("Naive");
    // The lists that are not repeated fields are bytes.
    matches!(name, "Vec" | SLICE) || (scalar(name).is_some() && !has_no_zero)
}

fn scalar(name: &str) -> Option<&'static str> {
    Some(match name {
        "bool" => "bool",
        "f32" => "float",
        "f64" => "double",
        "i8" | "i16" | "i32" => "int32",
        "u8" | "u16" | "u32" => "uint32",
        "i64" | "isize" => "int64",
        "u64" | "usize" => "uint64",
        "String" | "str" | "PathBuf" | "NaiveDate" | "NaiveTime" | "NaiveDateTime" => "string",
        "Bytes" => "bytes",
        _ => return scalar(&name.strip_prefix("NonZero")?.to_lowercase()),
    })
}
