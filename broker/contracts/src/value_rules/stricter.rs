//! Finds the compiled value rules that a new version makes stricter.
//!
//! A rule can become stricter if its expression changes, if a field that it reads changes, or if it
//! applies to more messages. `compatibility/stricter.rs` pairs the messages, compares the values of
//! standard rules, and describes the findings.

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;

use super::{
    ValueRules,
    model::{Checks, FieldRules, Group, MessageRules},
    standard::{NumberTest, Test},
};
use crate::cel::equivalence::OTHER_MEANING;
use crate::descriptors::schema::LinkedFiles;
use crate::validator::tables::{FieldKind, Tables};
use crate::values::{
    difference::{ANY_NUMBER, Equivalence, Use, Versions},
    reader::entry_fields,
};

/// The compiled rules of one version.
#[derive(Debug)]
pub(crate) struct RulesOfVersion {
    rules: Arc<ValueRules>,
    tables: Arc<Tables>,
    /// The indices of the messages in the tables, by full name.
    indices: HashMap<String, u32>,
}

/// Compares the messages of two versions.
pub(crate) struct RuleComparison<'r> {
    pub(crate) old: &'r RulesOfVersion,
    pub(crate) new: &'r RulesOfVersion,
    versions: Versions<'r>,
}

/// The reason why a message or a field accepts fewer values than before.
pub(crate) enum Stricter {
    /// It has an expression that does not follow from the old ones.
    Expression,
    /// A rule is unchanged, but a value that it reads, or a message that it reaches, has changed.
    Reading(String),
}

/// A stricter rule that allows at most one, or exactly one, of several fields.
pub(crate) struct StricterGroup<'r> {
    /// The name of the oneof, or `None` for the rule `(buf.validate.message).oneof`.
    pub(crate) oneof: Option<&'r str>,
    /// Why an old rule over the same fields accepted more.
    pub(crate) why: Option<String>,
}

impl RulesOfVersion {
    pub(crate) fn of(schema: &LinkedFiles, raw_files: &[Bytes], roots: &[u32]) -> RulesOfVersion {
        let tables = Arc::new(Tables::compile(schema, roots));
        let rules = ValueRules::of(schema, raw_files, roots, &tables);
        let tables =
            rules.compiled.as_ref().map_or(tables, |compiled| Arc::clone(&compiled.tables));
        let indices = (0..)
            .zip(&tables.messages)
            .map(|(index, _)| (tables.message_name(index).to_owned(), index))
            .collect();
        RulesOfVersion { rules, tables, indices }
    }

    fn message(&self, index: u32) -> Option<&MessageRules> {
        self.rules.compiled.as_ref()?.messages[index as usize].as_ref()
    }

    /// The rules of a message's fields, by number.
    fn fields(&self, message: u32) -> HashMap<u32, &FieldRules> {
        let fields = self.message(message).into_iter().flat_map(|rules| &rules.fields);
        fields.map(|rules| (self.tables.field(rules.index).number, rules)).collect()
    }

    /// For each field of a message that has rules, by number: whether they skip it when it is not
    /// set.
    pub(crate) fn skips_unset(&self, message: &str) -> HashMap<u32, bool> {
        let fields = self.indices.get(message).map(|index| self.fields(*index)).unwrap_or_default();
        fields.into_iter().map(|(number, rules)| (number, rules.only_if_set)).collect()
    }
}

impl<'r> RuleComparison<'r> {
    pub(crate) fn new(old: &'r RulesOfVersion, new: &'r RulesOfVersion) -> RuleComparison<'r> {
        RuleComparison { old, new, versions: Versions::new(&old.tables, &new.tables) }
    }

    /// The indices of two messages with these full names, and the rules of the new one.
    fn pair(&self, [old, new]: [&str; 2]) -> Option<([u32; 2], &'r MessageRules)> {
        let messages = [*self.old.indices.get(old)?, *self.new.indices.get(new)?];
        Some((messages, self.new.message(messages[1])?))
    }

    /// Compares the expressions of the messages themselves.
    pub(crate) fn own(&mut self, names: [&str; 2]) -> Option<Stricter> {
        let (messages, new) = self.pair(names)?;
        let old = self.old.message(messages[0]).map(|rules| &*rules.own);
        self.expressions(old, &new.own, |versions, used| {
            if used > Use::Selects { versions.message(messages, used) } else { Ok(()) }
        })
    }

    /// Compares the fields that both messages have. The keys are their numbers.
    pub(crate) fn fields(&mut self, names: [&str; 2]) -> HashMap<u32, Stricter> {
        let Some((messages, new)) = self.pair(names) else { return HashMap::new() };
        let old = self.old.fields(messages[0]);
        let compared = new.fields.iter().filter_map(|rules| {
            let number = self.new.tables.field(rules.index).number;
            let index = self.old.tables.find_field(messages[0], number)?;
            Some((number, self.field(index, old.get(&number).copied(), rules)?))
        });
        compared.collect()
    }

    fn field(
        &mut self,
        old_index: u32,
        old: Option<&FieldRules>,
        new: &FieldRules,
    ) -> Option<Stricter> {
        let fields = [old_index, new.index];
        let old_tables = self.versions.old;
        let new_tables = self.versions.new;
        let before = old_tables.field(old_index);
        let after = new_tables.field(new.index);
        let (keys, elements) = match before.map && after.map {
            true => {
                let old = entry_fields(old_tables, old_index);
                let new = entry_fields(new_tables, new.index);
                ([old.0, new.0], [old.1, new.1])
            }
            false => (fields, fields),
        };
        let [old_whole, old_keys, old_items] = old.map_or([None; 3], |old| {
            [&old.whole, &old.keys, &old.items].map(|checks| Some(&**checks))
        });
        if new.required
            && old.is_some_and(|old| old.required)
            && old_tables.declarations.has_presence(old_index)
            && let Err(why) = self.versions.presence(fields)
        {
            return Some(Stricter::Reading(why));
        }

        let within = numbers_within(if before.is_repeated() { old_items } else { old_whole });
        let whole =
            |versions: &mut Versions<'_>, used| versions.value(fields, used, within.clone());
        let found = (self.checks(old_whole, &new.whole, fields, new.required, whole))
            .or_else(|| {
                self.checks(old_keys, &new.keys, keys, false, |versions, used| {
                    versions.element(keys, used, numbers_within(old_keys))
                })
            })
            .or_else(|| {
                self.checks(old_items, &new.items, elements, false, |versions, used| {
                    versions.element(elements, used, within.clone())
                })
            });

        // If the old type has no rules, the comparison of the two types finds the new ones.
        let element = old_tables.field(elements[0]);
        let was_skipped = !element.is_message()
            || self.old.message(element.target).is_some()
                && old.is_none_or(|old| old.inner.is_none());
        let reached = new.inner.filter(|_| was_skipped).map(|inner| new_tables.message_name(inner));
        found.or_else(|| {
            reached.map(|name| {
                Stricter::Reading(format!("the rules of {name} now apply to this field"))
            })
        })
    }

    /// Compares the rules for one value. The `value` callback compares how both versions read it.
    /// New rules need no explanation here, because their stated values differ.
    fn checks(
        &mut self,
        old: Option<&Checks>,
        new: &Checks,
        fields: [u32; 2],
        is_required: bool,
        value: impl Fn(&mut Versions<'_>, Use) -> Equivalence,
    ) -> Option<Stricter> {
        let defined = |checks: &Checks| {
            checks.tests.iter().find_map(|test| {
                if let Test::Number(NumberTest::Defined(index)) = test {
                    Some(*index)
                } else {
                    None
                }
            })
        };
        if let Some((before, after)) = old.and_then(defined).zip(defined(new))
            && let Some(lost) = self.versions.lost_value([before, after])
        {
            return Some(Stricter::Reading(format!("the enum loses the value `{lost}`")));
        }

        // `required` only checks presence, but for a closed enum, presence depends on its values.
        let is_read = !new.tests.is_empty()
            || is_required && self.versions.new.field(fields[1]).kind == FieldKind::Enum;
        match old.filter(|_| is_read).map(|_| value(&mut self.versions, Use::Selects)) {
            Some(Err(why)) => Some(Stricter::Reading(why)),
            _ => self.expressions(old, new, value),
        }
    }

    /// Each conjunct of the new expressions must equal one of the old. `this` compares the value
    /// that they check.
    fn expressions(
        &mut self,
        old: Option<&Checks>,
        new: &Checks,
        this: impl Fn(&mut Versions<'_>, Use) -> Equivalence,
    ) -> Option<Stricter> {
        'new: for (condition, label) in new
            .expressions
            .iter()
            .flat_map(|(program, label)| program.conditions().map(move |part| (part, label)))
        {
            let mut found = Stricter::Expression;
            for (program, old_label) in old.iter().flat_map(|old| &old.expressions) {
                for before in program.conditions() {
                    match before
                        .accepts_the_same(condition, &mut self.versions)
                        .and_then(|used| this(&mut self.versions, used))
                    {
                        Ok(()) => continue 'new,
                        Err(why) if why != OTHER_MEANING && old_label.id == label.id => {
                            found = Stricter::Reading(why)
                        }
                        Err(_) => {}
                    }
                }
            }
            return Some(found);
        }
        None
    }

    /// The rules over several fields that old payloads can break.
    pub(crate) fn groups(&mut self, names: [&str; 2]) -> Vec<StricterGroup<'r>> {
        let Some((messages, new)) = self.pair(names) else { return Vec::new() };
        let old = self.old.message(messages[0]).map_or(&[][..], |rules| &rules.groups);
        let stricter = |group: &'r Group| {
            let why = self.group(messages[0], old, group).err()?;
            Some(StricterGroup { oneof: group.oneof.as_deref(), why })
        };
        new.groups.iter().filter_map(stricter).collect()
    }

    fn group(
        &mut self,
        old_message: u32,
        old: &[Group],
        new: &Group,
    ) -> Result<(), Option<String>> {
        let old_tables = self.versions.old;
        let new_tables = self.versions.new;
        self.versions
            .charge(old.iter().map(|group| group.members.len() + new.members.len()).sum())?;
        // Maps the old index of each member that old payloads can have to its new index.
        let paired = |member: &u32| {
            Some((old_tables.find_field(old_message, new_tables.field(*member).number)?, *member))
        };
        let members: HashMap<u32, u32> = new.members.iter().filter_map(paired).collect();
        let shared = |group: &Group| {
            group.members.iter().filter(|member| members.contains_key(member)).count()
        };
        let mut oneofs = members.keys().map(|member| old_tables.field(*member).oneof);
        let were_one_oneof =
            oneofs.next().is_none_or(|first| oneofs.all(|oneof| oneof.is_some() && oneof == first));
        if new.oneof.is_none()
            && !were_one_oneof
            && !old.iter().any(|group| shared(group) == members.len())
        {
            return Err(None);
        }

        if !new.required {
            return Ok(());
        }
        let before = old
            .iter()
            .find(|group| group.required && shared(group) == group.members.len())
            .ok_or(None)?;
        for &member in
            before.members.iter().filter(|member| old_tables.declarations.has_presence(**member))
        {
            self.versions.presence([member, members[&member]])?;
            if new_tables.field(members[&member]).kind == FieldKind::Enum {
                self.versions.element([member, members[&member]], Use::Selects, ANY_NUMBER)?;
            }
        }
        Ok(())
    }
}

/// A range that contains every number that passes the checks.
fn numbers_within(checks: Option<&Checks>) -> RangeInclusive<i128> {
    checks.iter().flat_map(|checks| &checks.tests).fold(ANY_NUMBER, |range, test| {
        let (low, high) = match test {
            Test::Number(NumberTest::Between(low, high)) => (low, high),
            Test::Number(NumberTest::Listed { list, wanted: true }) => {
                list.first().zip(list.last()).unwrap_or((range.start(), range.end()))
            }
            _ => return range,
        };
        *range.start().max(low)..=*range.end().min(high)
    })
}
