//! Pairs the types of two versions, from the roots through every field, and collects the changes of
//! each pair.
//!
//! Types are paired by the field that refers to them, because type names are not on the wire. Each
//! pair is compared once.

use std::collections::{HashMap, HashSet};

use super::change::{Breaks, Change, Layer};
use super::new_members::NewMembers;
use super::rule::Rule;
use super::{Version, enumeration, message};
use crate::SchemaError;
use crate::descriptors::schema::{Enum, LinkedFiles, Message};
use crate::value_rules::{field_rules, stricter::RuleComparison};

/// An old and a new type that the same field or root refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Pair {
    Messages(u32, u32),
    Enums(u32, u32),
}

/// A definition in both versions, as it is shown to the user. A side that lacks it is empty.
pub(super) struct ChangeText {
    pub(super) before: String,
    pub(super) after: String,
}

/// The full names under which a change's source locations are looked up in both versions.
#[derive(Clone, Copy)]
pub(super) struct Symbols<'a> {
    pub(super) old: &'a str,
    pub(super) new: &'a str,
}

/// An intermediate result of a comparison.
enum Finding {
    Change(Change),
    /// The type's name changed. The changes inside the pair decide whether it counts as renamed or
    /// as replaced.
    Renamed {
        change: Change,
        pair: usize,
    },
}

#[derive(Default)]
struct Node {
    findings: Vec<Finding>,
    children: Vec<usize>,
}

/// The state of a comparison.
pub(super) struct SchemaWalk<'a> {
    pub(super) old: &'a LinkedFiles,
    pub(super) new: &'a LinkedFiles,
    /// `None` if the new version does not import protovalidate.
    pub(super) rules: Option<RuleComparison<'a>>,
    pub(super) new_members: Vec<NewMembers>,
    pairs: Vec<Pair>,
    numbers: HashMap<Pair, usize>,
    nodes: Vec<Node>,
    /// The node that findings go to.
    current: usize,
}

/// The maximum number of fields and values that a comparison visits. Each pair of types counts as
/// ten more, for its memory. Two cycles of types can produce as many pairs as the product of their
/// lengths.
const COMPARED_MAX: usize = 5_000_000;

pub(super) fn walk(
    old: &Version,
    new: &Version,
) -> Result<(Vec<Change>, Vec<NewMembers>), SchemaError> {
    let rules = field_rules(&new.schema).map(|_| RuleComparison::new(old.rules(), new.rules()));
    let mut walk = SchemaWalk {
        old: &old.schema,
        new: &new.schema,
        rules,
        new_members: Vec::new(),
        pairs: Vec::new(),
        numbers: HashMap::new(),
        nodes: vec![Node::default()],
        current: 0,
    };
    walk.root(old.message, new.message);
    match (old.reply, new.reply) {
        (Some(before), Some(after)) if old.has_result == new.has_result => walk.root(before, after),
        (Some(reply), _) => {
            let rule =
                if old.has_result { Rule::ResultTypeRemoved } else { Rule::ReplyTypeRemoved };
            let name = &old.schema.message(reply).full_name;
            let after = String::new();
            let root = &new.schema.message(new.message).full_name;
            let declarations = ChangeText { before: name.clone(), after };
            walk.add(
                rule,
                name,
                declarations,
                Breaks::both(Layer::Wire),
                Symbols { old: name, new: root },
            );
        }
        (None, _) => {}
    }

    // Node 0 holds the findings for the roots; pair n has node n + 1.
    let mut next = 0;
    let mut compared = 0;
    while let Some(&pair) = walk.pairs.get(next) {
        next += 1;
        walk.current = next;
        compared += walk.size(pair);
        if compared > COMPARED_MAX {
            let file = new.schema.file(new.schema.message(new.message).file).name.clone();
            let what = "its types refer to each other in so many ways that they cannot be \
                compared with another version"
                .to_owned();
            return Err(SchemaError::LimitExceeded {
                file,
                what,
                max: format!("{COMPARED_MAX} fields and values"),
            });
        }

        match pair {
            Pair::Messages(old, new) => message::compare(&mut walk, old, new),
            Pair::Enums(old, new) => enumeration::compare(&mut walk, old, new),
        }
    }
    let new_members = std::mem::take(&mut walk.new_members);
    Ok((walk.finish(), new_members))
}

impl<'a> SchemaWalk<'a> {
    pub(super) fn old_message(&self, index: u32) -> &'a Message {
        self.old.message(index)
    }

    pub(super) fn new_message(&self, index: u32) -> &'a Message {
        self.new.message(index)
    }

    pub(super) fn old_enum(&self, index: u32) -> &'a Enum {
        self.old.enumeration(index)
    }

    pub(super) fn new_enum(&self, index: u32) -> &'a Enum {
        self.new.enumeration(index)
    }

    /// Returns a pair's cost towards `COMPARED_MAX`.
    fn size(&self, pair: Pair) -> usize {
        match pair {
            Pair::Messages(old, new) => {
                10 + self.old.message(old).all_fields().count()
                    + self.new.message(new).all_fields().count()
            }
            Pair::Enums(old, new) => {
                10 + self.old.enumeration(old).values.len() + self.new.enumeration(new).values.len()
            }
        }
    }

    fn root(&mut self, old: u32, new: u32) {
        let path = self.old.message(old).full_name.clone();
        self.pair(
            Pair::Messages(old, new),
            &path,
            Symbols { old: &path, new: &self.new.message(new).full_name },
        );
    }

    /// Schedules a pair for comparison, once. `path` names the field that refers to it, and
    /// `symbols` that field in both versions.
    pub(super) fn pair(&mut self, pair: Pair, path: &str, symbols: Symbols<'_>) {
        let node = *self.numbers.entry(pair).or_insert_with(|| {
            self.pairs.push(pair);
            self.nodes.push(Node::default());
            self.pairs.len()
        });
        self.nodes[self.current].children.push(node);
        let (before, after) = match pair {
            Pair::Messages(old, new) => {
                (&self.old.message(old).full_name, &self.new.message(new).full_name)
            }
            Pair::Enums(old, new) => {
                (&self.old.enumeration(old).full_name, &self.new.enumeration(new).full_name)
            }
        };
        if before == after {
            return;
        }

        let change = Change {
            rule: Rule::TypeRenamed,
            path: path.to_owned(),
            before: before.clone(),
            after: after.clone(),
            breaks: Breaks::both(Layer::Source),
            old_symbol: symbols.old.to_owned(),
            new_symbol: symbols.new.to_owned(),
        };
        self.nodes[self.current].findings.push(Finding::Renamed { change, pair: node });
    }

    /// Records a change.
    pub(super) fn add(
        &mut self,
        rule: Rule,
        path: &str,
        declarations: ChangeText,
        breaks: Breaks,
        symbols: Symbols<'_>,
    ) {
        let ChangeText { before, after } = declarations;
        let old_symbol = symbols.old.to_owned();
        let new_symbol = symbols.new.to_owned();
        let change =
            Change { rule, path: path.to_owned(), before, after, breaks, old_symbol, new_symbol };
        self.nodes[self.current].findings.push(Finding::Change(change));
    }

    fn finish(self) -> Vec<Change> {
        let below = self.breaks_below();
        let mut seen = HashSet::new();
        let mut changes = Vec::new();
        for node in &self.nodes {
            for finding in &node.findings {
                let change = match finding {
                    Finding::Change(change) => change.clone(),
                    Finding::Renamed { change, pair } => {
                        self.check_rename(change, *pair, below[*pair])
                    }
                };
                if seen.insert((
                    change.rule,
                    change.path.clone(),
                    change.before.clone(),
                    change.after.clone(),
                )) {
                    changes.push(change);
                }
            }
        }
        changes
    }

    /// A type with a new name counts as renamed if nothing inside it breaks payloads, and as
    /// replaced otherwise.
    fn check_rename(&self, renamed: &Change, pair: usize, below: Breaks) -> Change {
        let payloads = [below.backward, below.forward]
            .into_iter()
            .flatten()
            .any(|layer| layer < Layer::Source);
        let is_message = matches!(self.pairs[pair - 1], Pair::Messages(..));
        let rule = if payloads && is_message { Rule::MessageTypeReplaced } else { renamed.rule };
        let breaks = if payloads { below.with(renamed.breaks) } else { renamed.breaks };
        Change { rule, breaks, ..renamed.clone() }
    }

    /// For each node, the breaks in it and in all nodes that it reaches.
    fn breaks_below(&self) -> Vec<Breaks> {
        let mut parents = vec![Vec::new(); self.nodes.len()];
        for (parent, node) in self.nodes.iter().enumerate() {
            for child in &node.children {
                parents[*child].push(parent);
            }
        }
        let own = self.nodes.iter().map(|node| {
            node.findings.iter().fold(Breaks::NOTHING, |breaks, finding| match finding {
                Finding::Change(change) => breaks.with(change.breaks),
                Finding::Renamed { .. } => breaks,
            })
        });
        let mut below: Vec<Breaks> = own.collect();

        // A fixed-point iteration. Breaks only grow and there are three layers, so each node is
        // visited a few times at most.
        let mut grown: Vec<usize> =
            (0..below.len()).filter(|node| below[*node] != Breaks::NOTHING).collect();
        while let Some(node) = grown.pop() {
            for &parent in &parents[node] {
                let all = below[parent].with(below[node]);
                if all != below[parent] {
                    below[parent] = all;
                    grown.push(parent);
                }
            }
        }
        below
    }
}
