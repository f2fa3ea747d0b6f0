//! Adds the comments that make linters, formatters, coverage tools and optionally tsc skip a generated file.

const MARKERS: [&str; 5] = [
    // ESLint warns of a directive that suppresses nothing, so this rule matches in every file.
    "/* eslint no-restricted-syntax: [\"warn\", \"Program > *\"] -- keeps eslint-disable in use */",
    "/* eslint-disable */",
    "// biome-ignore-all lint: generated",
    "// biome-ignore-all assist: generated",
    "// biome-ignore-all format: generated",
];

/// The first hint is for Istanbul and Vitest 4 or later. Earlier versions and c8 need the second.
const SKIP_COVERAGE: &str = "/* istanbul ignore file */ /* v8 ignore start */";

/// Marks a file of the client library. It is also kept out of a project's test coverage, and out of
/// its type check, where it would add seconds to every run. The library has over a hundred files, so
/// their markers share a line.
pub(super) fn add_to_library(text: &str) -> String {
    let (first, rest) = text.split_once('\n').unwrap_or((text, ""));
    let markers = MARKERS.map(|marker| match marker.strip_prefix("// ") {
        Some(directive) => format!("/* {directive} */"),
        None => marker.to_owned(),
    });
    format!("{first}\n{SKIP_COVERAGE} {}\n// @ts-nocheck\n{rest}", markers.join(" "))
}

/// Inserts the missing markers after the first line, which identifies the file as generated.
pub(super) fn add(text: &str, ts_nocheck: bool) -> String {
    let (first, rest) = text.split_once('\n').unwrap_or((text, ""));
    let mut lines = vec![first];
    lines.extend(MARKERS.into_iter().filter(|marker| !rest.lines().any(|line| line == *marker)));
    let text = format!("{}\n{rest}", lines.join("\n"));

    if ts_nocheck {
        // typescript-eslint bans this comment, so it has to follow `eslint-disable`.
        text.replacen("\n/* eslint-disable */\n", "\n/* eslint-disable */\n// @ts-nocheck\n", 1)
    } else {
        text
    }
}
