//! Indexes a message's field occurrences, so that reading many fields does not rescan the message.

use super::{
    Evaluated,
    reader::{Message, Reader},
};
use crate::validator::tables::Tables;

pub(crate) struct Sorted<'a> {
    tables: &'a Tables,
    message: u32,
    /// The bytes of each occurrence with its tag. Those of one owner keep their order.
    occurrences: Vec<(Owner, &'a [u8])>,
}

/// The key by which occurrences are grouped. The members of a oneof share one, because setting one
/// clears the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Owner {
    Field(u32),
    Oneof(u32),
}

impl<'a> Reader<'a> {
    pub(crate) fn sorted(&mut self, message: &Message<'a>) -> Evaluated<Sorted<'a>> {
        let tables = self.tables;
        let mut occurrences = Vec::new();
        self.scan(message, |reader, number, _, bytes| {
            occurrences.extend(
                tables.find_field(message.index, number).map(|index| (owner(tables, index), bytes)),
            );
            reader.steps.charge(6)
        })?;
        // An encoder writes the fields in order, and then there is nothing to sort.
        if !occurrences.is_sorted_by_key(|(owner, _)| *owner) {
            self.steps.sort(occurrences.len(), 0)?;
            occurrences.sort_by_key(|(owner, _)| *owner);
        }
        Ok(Sorted { tables, message: message.index, occurrences })
    }
}

impl<'a> Sorted<'a> {
    /// A message with only the occurrences of this field, or of its oneof.
    pub(crate) fn narrowed_to(&self, index: u32) -> Message<'a> {
        let wanted = owner(self.tables, index);
        let from = self.occurrences.partition_point(|(owner, _)| *owner < wanted);
        let mut message = Message::new(self.message, &[]);
        self.occurrences[from..]
            .iter()
            .take_while(|(owner, _)| *owner == wanted)
            .for_each(|(_, bytes)| message.add(bytes));
        message
    }
}

fn owner(tables: &Tables, index: u32) -> Owner {
    tables.field(index).oneof.map_or(Owner::Field(index), Owner::Oneof)
}
