//! Hints for compile errors about an unknown name: "did you mean", and how to write its contract.

use std::path::{Path, PathBuf};
use std::{env, fs};

use strsim::osa_distance;
use toml::de::{DeTable, DeValue};

/// The remedy for anything that exists only in Rust, if `gen` infers the contracts.
pub(crate) const GEN: &str = "to update the contracts from your Rust code, run `qwer-q gen`";

/// The same remedy in a project without an `[[infer]]` table.
const INFER: &str = "to write the contract from your Rust types, run `qwer-q contract infer --rust \
    src --out proto/jobs.proto`, then `qwer-q gen`";

/// Returns the remedy for a queue, type or field that exists only in Rust.
pub(crate) fn remedy() -> &'static str {
    if gen_infers() { GEN } else { INFER }
}

/// Returns whether the nearest `qwerq.toml` has an `[[infer]]` table for Rust sources.
pub(crate) fn gen_infers() -> bool {
    let root = env::var_os("CARGO_MANIFEST_DIR").map_or_else(PathBuf::new, PathBuf::from);
    let read = |folder: &Path| fs::read_to_string(folder.join("qwerq.toml")).ok();
    root.ancestors().find_map(read).is_some_and(|config| has_rust_table(&config))
}

fn has_rust_table(config: &str) -> bool {
    let Ok(config) = DeTable::parse(config) else { return false };
    let tables = config.get_ref().get("infer").map(toml::Spanned::get_ref);
    let Some(DeValue::Array(tables)) = tables else { return false };
    tables.iter().any(|table| table.get_ref().get("rust").is_some())
}

/// Returns the closest candidate, if at most a third of its characters differ.
pub(crate) fn nearest<'c>(
    wrong: &str,
    candidates: impl IntoIterator<Item = &'c str>,
) -> Option<&'c str> {
    let near = candidates.into_iter().map(|candidate| {
        (osa_distance(&wrong.to_lowercase(), &candidate.to_lowercase()), candidate)
    });
    let (distance, candidate) = near.min_by_key(|(distance, _)| *distance)?;
    let longer = wrong.chars().count().max(candidate.chars().count());
    (distance <= longer.div_ceil(3)).then_some(candidate)
}

/// Suggests the closest candidate, or lists the candidates if none is close.
pub(crate) fn hint<'c>(
    wrong: &str,
    candidates: impl IntoIterator<Item = &'c str> + Clone,
) -> String {
    if let Some(nearest) = nearest(wrong, candidates.clone()) {
        return format!("did you mean `{nearest}`?");
    }
    let known: Vec<String> = candidates.into_iter().map(|name| format!("`{name}`")).collect();
    match known.len() {
        0 => "none are defined".to_owned(),
        1..=8 => format!("available: {}", known.join(", ")),
        more => format!("available: {}, and {} more", known[..8].join(", "), more - 8),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_infer_table_for_rust_makes_gen_enough() {
        assert!(has_rust_table("[[infer]]\njson_schema = 'a.json'\n[[infer]]\nrust = 'src'\n"));
        assert!(has_rust_table("\u{feff}infer = [{ rust = ['src'] }]\r\n"));
        assert!(!has_rust_table("[[infer]]\njson_schema = 'a.json'\n"));
        assert!(!has_rust_table("# [[infer]]\nfrom = 'proto'\n"));
    }

    #[test]
    fn only_a_similar_name_is_suggested() {
        let queues = ["orders.created", "orders.paid", "pricing"];
        for (wrong, expected) in [
            ("order.created", "did you mean `orders.created`?"),
            ("orders.craeted", "did you mean `orders.created`?"),
            ("Pricing", "did you mean `pricing`?"),
            ("stock", "available: `orders.created`, `orders.paid`, `pricing`"),
        ] {
            assert_eq!(hint(wrong, queues), expected, "{wrong}");
        }
        assert_eq!(hint("x", []), "none are defined");
    }
}
