//! A store in memory.

use std::collections::BTreeMap;

use qwerq_core::RowChange;

/// Writes the changes of a checkpoint into the rows.
pub(crate) fn write(rows: &mut BTreeMap<Vec<u8>, Vec<u8>>, changes: Vec<RowChange>) {
    for change in changes {
        match change {
            RowChange::Put { key, value } => {
                rows.insert(key, value);
            }
            RowChange::Delete { key } => {
                rows.remove(&key);
            }
            RowChange::DeletePrefix { prefix } => rows.retain(|key, _| !key.starts_with(&prefix)),
            RowChange::DeleteRange { keys } => rows.retain(|key, _| !keys.contains(key)),
        }
    }
}
