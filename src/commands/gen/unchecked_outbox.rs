//! Warns about a program that publishes to an outbox without checking the contract's value rules.
//!
//! All generated code has an outbox, so only the program's sources show whether it is used. They
//! are read only if a contract has rules and the output lacks `validate`.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use qwerq_codegen::contract::{ContractSource, Language};
use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics};
use qwerq_codegen::members::Member;
use qwerq_codegen::output::MANIFEST;

use super::target::Target;

/// Maximum number of files and directories to search, starting nearest to the project root.
const ENTRIES_MAX: usize = 20_000;

/// Maximum bytes to read from each file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Folders with third-party code or build output.
const FOREIGN: [&str; 6] = ["node_modules", "site-packages", "vendor", "target", "build", "dist"];

/// Returns a warning for each queue with rules whose outbox the target's project uses.
pub(super) fn warnings(
    target: &Target,
    contracts: &[ContractSource],
    members: &[Member],
) -> Diagnostics {
    let mut warnings = Diagnostics::default();
    if target.settings.validates || !contracts.iter().any(ContractSource::has_value_rules) {
        return warnings;
    }
    let used = uses_in_project(target);
    for Member { queue, name, .. } in members {
        let Some((file, line)) = used.get(&normalized(name)) else { continue };
        if contracts.iter().any(|contract| contract.queue == *queue && contract.has_value_rules()) {
            let what = format!(
                "the outbox of {queue} does not check value rules, so an invalid message is \
                 committed before the broker sees it"
            );
            let advice = format!(
                "add `with = [\"validate\"]` to the [[output]] of {}, or give --with validate",
                target.out.display()
            );
            warnings.push(
                Diagnostic::warning(what)
                    .at(file.display().to_string(), Some((*line, 1)))
                    .help(advice),
            );
        }
    }
    warnings
}

/// Returns a file and line that publish to each member's outbox, by normalized member name.
/// Unreadable files are skipped.
fn uses_in_project(target: &Target) -> BTreeMap<String, (PathBuf, usize)> {
    let (manifests, extensions): (&[&str], &[&str]) = match target.language {
        Language::Go(_) => (&["go.mod"], &["go"]),
        Language::Python(_) => (&["pyproject.toml", "requirements.txt", "manage.py"], &["py"]),
        Language::Rust => (&["Cargo.toml"], &["rs"]),
        Language::TypeScript(_) => {
            (&["package.json", "deno.json"], &["ts", "tsx", "mts", "cts", "js", "mjs", "cjs"])
        }
    };
    let mut folders = VecDeque::from([project(&target.out, manifests)]);
    let mut used = BTreeMap::new();
    let mut entries_left = ENTRIES_MAX;
    while let Some(folder) = folders.pop_front().filter(|_| entries_left > 0) {
        let mut entries: Vec<_> = fs::read_dir(Path::new(".").join(&folder))
            .into_iter()
            .flatten()
            .flatten()
            .take(entries_left)
            .collect();
        entries.sort_by_key(fs::DirEntry::file_name);
        entries_left -= entries.len();
        for entry in entries {
            let (name, Ok(kind)) = (entry.file_name(), entry.file_type()) else { continue };
            let path = folder.join(&name);
            let name = name.to_string_lossy();
            if kind.is_dir()
                && !name.starts_with('.')
                && !FOREIGN.contains(&name.as_ref())
                && !path.join(MANIFEST).exists()
            {
                folders.push_back(path);
            } else if kind.is_file()
                && path
                    .extension()
                    .is_some_and(|own| extensions.iter().any(|extension| own == *extension))
            {
                for (member, line) in uses(&read_prefix(&path)) {
                    used.entry(member).or_insert_with(|| (path.clone(), line));
                }
            }
        }
    }
    used
}

/// Returns the nearest ancestor of the output that has a manifest, or else the output's parent. An
/// empty path is the working directory.
fn project(out: &Path, manifests: &[&str]) -> PathBuf {
    let above = || out.ancestors().skip(1);
    let found =
        above().find(|folder| manifests.iter().any(|manifest| folder.join(manifest).exists()));
    found.or_else(|| above().next()).unwrap_or(out).to_owned()
}

fn read_prefix(file: &Path) -> String {
    let mut bytes = Vec::new();
    let read =
        fs::File::open(file).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map(|_| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
}

/// Finds calls such as `outbox.orders.publish` and `outbox().orders().row`, and returns the member
/// name and line of each.
fn uses(source: &str) -> Vec<(String, usize)> {
    let source = source.to_ascii_lowercase();
    let mut line = 1;
    let mut counted = 0;
    let used = |(at, _): (usize, &str)| {
        line += source[counted..at].matches('\n').count();
        counted = at;
        let (member, rest) = next_name(source[at + "outbox".len()..].trim_start_matches('_'))?;
        let (method, _) = next_name(rest)?;
        (method.starts_with("publish") || matches!(method, "row" | "rows" | "row_with"))
            .then(|| (normalized(member), line))
    };
    source.match_indices("outbox").filter_map(used).collect()
}

/// Returns the identifier after the next dot, and the remaining text.
fn next_name(text: &str) -> Option<(&str, &str)> {
    let text = text
        .trim_start_matches("()")
        .trim_start()
        .strip_prefix('.')?
        .trim_start()
        .trim_start_matches("r#");
    Some(text.split_at(
        text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()),
    ))
}

/// Normalizes a member name so that its spellings in all languages compare equal.
fn normalized(name: &str) -> String {
    name.replace('_', "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_outbox_publishes_are_found_in_each_language() {
        let cases = [
            ("await outbox.ordersCreated.publish(client, order)", Some(1)),
            ("\nqueues.outbox.orders_created.publish_all(session, orders)", Some(2)),
            ("queues.Outbox.OrdersCreated.Publish(ctx, qwerq.Tx(tx.Exec), order)", Some(1)),
            (
                "// outbox\r\nlet row = queues::outbox()\r\n    .orders_created()\r\n    \
                 .row(&order)?;",
                Some(2),
            ),
            ("await queues.outbox.publish(order)", None),
            ("select * from outbox.orders_created where é", None),
            ("outbox", None),
        ];
        for (source, line) in cases {
            let expected: Vec<_> =
                line.map(|line| ("orderscreated".to_owned(), line)).into_iter().collect();
            assert_eq!(uses(source), expected, "{source}");
        }
    }
}
