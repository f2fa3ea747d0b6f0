//! The fields that one contract version marks with `debug_redact`.

use std::collections::HashMap;
use std::sync::Arc;

use crate::descriptors::schema::{Field, LinkedFiles};
use crate::raw_fields::flag;
use crate::validator::tables::Tables;
use crate::values::declarations::WellKnown;

/// The number of `debug_redact` in `google.protobuf.FieldOptions`.
const DEBUG_REDACT: u32 = 16;

/// The marks of a contract that has some.
#[derive(Debug)]
pub(crate) struct Marks {
    /// The contract's tables. If it has an `Any`, they include all other types of its files.
    pub(super) tables: Arc<Tables>,
    /// For each field, whether it is marked.
    pub(super) is_marked: Box<[bool]>,
    /// For each message, whether it can contain a marked field at any depth.
    pub(super) has_secrets: Box<[bool]>,
    pub(super) by_name: HashMap<Box<str>, u32>,
}

impl Marks {
    /// Reads the marks of the types that `roots` reach, whose tables are `tables`. Returns `None`
    /// if there are none.
    pub(crate) fn of(schema: &LinkedFiles, roots: &[u32], tables: &Arc<Tables>) -> Option<Marks> {
        let has_any = (0..).take(tables.messages.len()).any(|message| is_any(tables, message));
        let mut roots = roots.to_vec();
        if has_any {
            roots.extend((0..).take(schema.messages.len()));
        }

        let closure = schema.closure(&roots);
        let messages = || closure.messages.iter().map(|index| schema.message(*index));
        if !messages().any(|message| message.all_fields().any(is_marked)) {
            return None;
        }

        let mut marked = Vec::new();
        let mut by_name = HashMap::new();
        for (index, message) in (0..).zip(messages()) {
            let mut fields: Vec<&Field> = message.all_fields().collect();
            fields.sort_unstable_by_key(|field| field.number);
            marked.extend(fields.into_iter().map(is_marked));
            by_name.insert(message.full_name.as_str().into(), index);
        }

        let tables =
            if has_any { Arc::new(Tables::compile(schema, &roots)) } else { Arc::clone(tables) };
        let has_secrets = containers(&tables, &marked);
        Some(Marks { tables, is_marked: marked.into(), has_secrets, by_name })
    }

    /// Returns the message name and the number of each marked field.
    pub(super) fn fields(&self) -> impl Iterator<Item = (&str, u32)> {
        let marked = (0..).zip(&self.is_marked).filter(|(_, is_marked)| **is_marked);
        marked.map(|(field, _)| {
            let message = self.tables.message_of(field);
            (self.tables.message_name(message), self.tables.field(field).number)
        })
    }
}

fn is_marked(field: &Field) -> bool {
    flag(&field.options, DEBUG_REDACT)
}

pub(super) fn is_any(tables: &Tables, message: u32) -> bool {
    tables.declarations.well_known(message) == WellKnown::Any
}

/// Returns for each message whether it can contain a marked field. An `Any` always can.
fn containers(tables: &Tables, is_marked: &[bool]) -> Box<[bool]> {
    let count = tables.messages.len();
    let mut parents = vec![Vec::new(); count];
    let mut open = Vec::new();
    for message in (0..).take(count) {
        for index in tables.field_range(message) {
            let field = tables.field(index);
            if field.is_message() {
                parents[field.target as usize].push(message);
            }
            if is_marked[index as usize] || is_any(tables, message) {
                open.push(message);
            }
        }
    }

    let mut has_secrets = vec![false; count];
    while let Some(message) = open.pop() {
        if !std::mem::replace(&mut has_secrets[message as usize], true) {
            open.append(&mut parents[message as usize]);
        }
    }
    has_secrets.into()
}
