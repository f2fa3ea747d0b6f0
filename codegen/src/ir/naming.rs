//! Derives member names from queue names. `.`, `-` and `_` separate words, and colliding names get
//! a suffix and a warning.
//!
//! The words are joined by `_`; each language cases them its own way. Members that existed before
//! keep their names ([`crate::members`]).

use std::collections::BTreeMap;

use heck::ToSnakeCase;

use crate::{
    diagnostic::{Diagnostic, Diagnostics},
    members::KnownMembers,
};

/// A queue's name, or the part of one, in snake case.
pub(crate) fn words(name: &str) -> String {
    name.replace(['.', '-'], "_").to_snake_case()
}

/// The assigned names and their owners. Comparison ignores underscores, because `a_1` and `a1`
/// collide in camel case.
pub(crate) struct Names {
    taken: BTreeMap<String, String>,
    affixes: Affixes,
}

/// The prefix and suffix of each further name that a name occupies.
type Affixes = &'static [(&'static str, &'static str)];

impl Names {
    /// `reserved` are members that every client has.
    pub(crate) fn new(reserved: &[&str]) -> Names {
        let mut names = Names { taken: BTreeMap::new(), affixes: &[] };
        for name in reserved {
            names.take(name, || format!("the client has a member `{name}`"));
        }
        names
    }

    /// Makes each later name occupy the names that are derived from it too.
    pub(crate) fn with_affixes(self, affixes: Affixes) -> Names {
        Names { affixes, ..self }
    }

    pub(crate) fn is_free(&self, name: &str) -> bool {
        self.owner_of(name).is_none()
    }

    /// Describes what has taken the name, or one that is derived from it.
    fn owner_of(&self, name: &str) -> Option<&String> {
        self.keys(name).iter().find_map(|key| self.taken.get(key))
    }

    fn keys(&self, name: &str) -> Vec<String> {
        let derived = self.affixes.iter().map(|(prefix, suffix)| [prefix, name, suffix].concat());
        std::iter::once(key(name)).chain(derived.map(|name| key(&name))).collect()
    }

    /// Claims a name. Returns false if it is taken.
    pub(crate) fn take(&mut self, name: &str, owner: impl FnOnce() -> String) -> bool {
        let is_free = self.is_free(name);
        if is_free {
            let owner = owner();
            self.taken.extend(self.keys(name).into_iter().map(|key| (key, owner.clone())));
        }
        is_free
    }

    /// The names that queues keep, by queue.
    pub(crate) fn keep<'q>(
        &mut self,
        queues: &[&'q str],
        known: &KnownMembers,
        reserved: &[&str],
    ) -> BTreeMap<&'q str, String> {
        let before: Vec<&str> = known.queues.iter().map(String::as_str).collect();
        let default_names = default_names(&before, reserved, self.affixes);
        let mut kept = BTreeMap::new();
        for queue in queues {
            let name = known.names.get(*queue).or_else(|| default_names.get(queue));
            if let Some(name) = name.filter(|name| self.take(name, || owner(queue, name))) {
                kept.insert(*queue, name.clone());
            }
        }
        kept
    }

    /// Gives every queue a name that has none in `names`.
    pub(crate) fn name<'q>(&mut self, queues: &[&'q str], names: &mut BTreeMap<&'q str, String>) {
        let wishes: Vec<String> = queues.iter().map(|queue| key(&words(queue))).collect();
        for queue in queues {
            if names.contains_key(queue) {
                continue;
            }
            let preferred = words(queue);
            let mut name = preferred.clone();
            if !self.is_free(&preferred) {
                let candidates = std::iter::once(format!("{preferred}_queue"))
                    .chain((2..).map(|n| format!("{preferred}_queue_{n}")));
                let free = |candidate: &String| {
                    self.is_free(candidate) && !wishes.contains(&key(candidate))
                };
                name = candidates.into_iter().find(free).expect("the counter is endless");
            }
            self.take(&name, || owner(queue, &name));
            names.insert(queue, name);
        }
    }

    /// Warns about queues that were renamed because of a collision.
    pub(crate) fn warn(&self, names: &BTreeMap<&str, String>, diagnostics: &mut Diagnostics) {
        for (queue, name) in names {
            let preferred = words(queue);
            if let Some(other) = self.owner_of(&preferred).filter(|_| key(name) != key(&preferred))
            {
                let message = format!("queue {queue} is emitted as `{name}`, because {other}");
                diagnostics.push(Diagnostic::warning(message).help(
                    "queues cannot be renamed, but a queue filter can exclude one of them \
                         from this output",
                ));
            }
        }
    }
}

/// Assigns names without regard to earlier runs. Earlier queues win collisions.
pub(crate) fn default_names<'q>(
    queues: &[&'q str],
    reserved: &[&str],
    affixes: Affixes,
) -> BTreeMap<&'q str, String> {
    let mut names = BTreeMap::new();
    Names::new(reserved).with_affixes(affixes).name(queues, &mut names);
    names
}

/// Returns the key used to detect collisions between snake case names.
pub(crate) fn key(name: &str) -> String {
    name.replace('_', "")
}

fn owner(queue: &str, name: &str) -> String {
    format!("queue {queue} is `{name}` already")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(queues: &[&str], known: &KnownMembers) -> (Vec<String>, Vec<String>) {
        let mut diagnostics = Diagnostics::default();
        let mut all = Names::new(&["client"]);
        let mut names = all.keep(queues, known, &["client"]);
        all.name(queues, &mut names);
        all.warn(&names, &mut diagnostics);
        (
            queues.iter().map(|queue| names[queue].clone()).collect(),
            diagnostics.0.into_iter().map(|d| d.message).collect(),
        )
    }

    #[test]
    fn queue_names_become_distinct_snake_case_members() {
        let queues = ["A_b-C.9", "client", "orders", "orders-created", "orders.created", "type"];
        let (names, warnings) = names(&queues, &KnownMembers::default());
        assert_eq!(
            names,
            ["a_b_c_9", "client_queue", "orders", "orders_created", "orders_created_queue", "type"]
        );
        assert_eq!(
            warnings,
            [
                "queue client is emitted as `client_queue`, because the client has a member \
                 `client`",
                "queue orders.created is emitted as `orders_created_queue`, because queue \
                 orders-created is `orders_created` already",
            ]
        );
    }

    #[test]
    fn a_new_queue_renames_no_existing_member() {
        let queues = ["orders-created", "orders-created-queue", "orders.created"];
        let expected = ["orders_created_queue", "orders_created_queue_queue", "orders_created"];
        let name = |queue: &str, name: &str| (queue.to_owned(), name.to_owned());
        // Whether the name is written down or follows from the queues that there were.
        let written = KnownMembers {
            names: [name("orders.created", "orders_created")].into(),
            ..KnownMembers::default()
        };
        let derived = KnownMembers {
            queues: ["orders.created".to_owned()].into(),
            ..KnownMembers::default()
        };
        for known in [written, derived] {
            let (first, _) = names(&["orders-created", "orders.created"], &known);
            assert_eq!(first, ["orders_created_queue", "orders_created"]);
            let known = KnownMembers {
                names: [name("orders-created", &first[0]), name("orders.created", &first[1])]
                    .into(),
                ..KnownMembers::default()
            };
            assert_eq!(names(&queues, &known).0, expected);
            // Removing a queue does not rename the others either.
            assert_eq!(
                names(&["orders-created"], &known),
                (vec!["orders_created_queue".to_owned()], vec![])
            );
        }
    }
}
