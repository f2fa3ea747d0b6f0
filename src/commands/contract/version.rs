//! Prints contract versions.

use qwerq::SchemaVersion;
use qwerq_contracts::Answer;
use qwerq_json::StoredCount;
use qwerq_proto::wire::SchemaCounts;
use qwerq_text::timestamp;

use crate::failure::Failure;
use crate::output::Output;
use crate::output::table::{Overflow, Table};

/// Prints versions as a table or as JSON lines, with their stored messages if `counts` is given.
pub(super) fn print(
    versions: &[SchemaVersion],
    counts: Option<&SchemaCounts>,
    json: bool,
) -> Result<(), Failure> {
    let mut output = Output::stdout();
    if json {
        for version in versions {
            output.json(&qwerq_json::SchemaVersion::with_counts(version.clone(), counts))?;
        }
    } else {
        version_table(versions, counts).print(&mut output)?;
    }
    output.flush()
}

/// Builds the table. It has OWNER and TOKEN columns only if some version has such a value.
fn version_table(versions: &[SchemaVersion], counts: Option<&SchemaCounts>) -> Table {
    let has_owners = versions.iter().any(|version| !version.owner.is_empty());
    let has_tokens = versions.iter().any(|version| !version.token.is_empty());
    let mut columns =
        vec!["QUEUE", ">VERSION", "MESSAGE", "REPLY", "STATE", "REGISTERED", "BY", "FINGERPRINT"];
    columns.extend(has_owners.then_some("OWNER"));
    columns.extend(has_tokens.then_some("TOKEN"));
    if counts.is_some() {
        columns.extend([">WAITING", ">DELAYED", ">DEAD"]);
    }

    let overflow = [
        ("FINGERPRINT", Overflow::Hide),
        ("BY", Overflow::Hide),
        ("REPLY", Overflow::KeepEnd(12)),
        ("MESSAGE", Overflow::KeepEnd(16)),
        ("QUEUE", Overflow::KeepStart(16)),
        ("REGISTERED", Overflow::Hide),
        ("REPLY", Overflow::Hide),
    ];
    let mut table = Table::new(&columns).with_overflow(&overflow);
    for version in versions {
        let reply = match Answer::of(&version.reply_type, &version.result_type) {
            Answer::None => "-".to_owned(),
            Answer::Reply(name) => name.to_owned(),
            Answer::Result(name) => format!("{name} (result)"),
        };
        let mut cells = vec![
            version.queue.clone(),
            version.version.to_string(),
            version.message_type.clone(),
            reply,
            state(version).to_owned(),
            timestamp::format_ms(version.registered_at_ms),
            version.registered_by.clone(),
            hex::encode(&version.fingerprint)[..12.min(2 * version.fingerprint.len())].to_owned(),
        ];
        let or_dash = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
        cells.extend(has_owners.then(|| or_dash(&version.owner)));
        cells.extend(has_tokens.then(|| or_dash(&version.token)));
        if let Some(counts) = counts {
            cells.extend(StoredCount::new(counts, version.version).cells());
        }
        table.row(cells);
    }
    table
}

fn state(version: &SchemaVersion) -> &'static str {
    match (version.active, version.retired) {
        (true, _) => "active",
        (false, true) => "retired",
        (false, false) => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version() -> SchemaVersion {
        SchemaVersion {
            queue: "orders".into(),
            version: 2,
            message_type: "shop.v1.Order".into(),
            fingerprint: vec![0xab; 32].into(),
            active: true,
            ..SchemaVersion::default()
        }
    }

    #[test]
    fn a_version_without_a_fingerprint_can_be_listed() {
        version_table(&[version(), SchemaVersion::default()], None);
    }
}
