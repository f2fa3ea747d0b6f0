//! Finds members that were added to an existing oneof.
//!
//! This is compatible on the wire, but an old reader cannot handle such a message: a queue withholds
//! it, and in a stream the oneof looks unset. So it is a warning for the known readers of that oneof.

use std::collections::BTreeMap;

use qwerq_proto::{ONEOF_MEMBER_RULE, wire};

use super::message::by_number;
use super::walk::SchemaWalk;
use super::{SourceLocations, declaration, field, oneof};
use crate::descriptors::schema::Message;

/// The additions to one oneof.
#[derive(Debug, Default)]
pub(super) struct NewMembers {
    /// The paths of the oneof's members in the old version.
    pub(super) known: Vec<String>,
    /// The path and declaration of each new member.
    added: Vec<(String, String)>,
}

pub(super) fn find(walk: &mut SchemaWalk<'_>, old: &Message, new: &Message) {
    let before = by_number(old);
    let after = by_number(new);
    let mut oneofs: BTreeMap<&str, NewMembers> = BTreeMap::new();
    for member in new.all_fields().filter(|field| !before.contains_key(&field.number)) {
        if let Some(name) = oneof::containing(new, member) {
            let added =
                (field::path(walk.new, new, member), declaration::field(walk.new, new, member));
            oneofs.entry(name).or_default().added.push(added);
        }
    }

    for member in old.all_fields() {
        // The oneof may have been renamed, or have taken in a plain field.
        let current = after.get(&member.number).and_then(|field| oneof::containing(new, field));
        let name = current.or_else(|| oneof::containing(old, member));
        if let Some(members) = name.and_then(|name| oneofs.get_mut(name)) {
            members.known.push(field::path(walk.old, old, member));
        }
    }
    walk.new_members.extend(oneofs.into_values().filter(|members| !members.known.is_empty()));
}

impl NewMembers {
    /// Returns a warning for each new member. `places` are those of the new version.
    pub(super) fn warnings(
        &self,
        old_version: u32,
        places: &SourceLocations,
    ) -> Vec<wire::SchemaFinding> {
        let warning = |(path, declaration): &(String, String)| wire::SchemaFinding {
            rule: ONEOF_MEMBER_RULE.to_owned(),
            path: path.clone(),
            after: declaration.clone(),
            new_place: places.of(path).map(|place| place.to_string()).unwrap_or_default(),
            what: "A oneof has a new member. A queue retries such messages until a newer consumer \
                takes them, and a call fails; other readers see the oneof as unset."
                .to_owned(),
            instead: "deploy these clients before anybody publishes the member, or use a job \
                router"
                .to_owned(),
            version: old_version,
            ..wire::SchemaFinding::default()
        };
        self.added.iter().map(warning).collect()
    }
}
