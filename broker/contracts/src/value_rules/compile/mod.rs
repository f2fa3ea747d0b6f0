//! Compiles the options of a contract's messages into rules. It takes bounded time and never fails:
//! invalid rules are left out.
//!
//! This file has messages and oneofs, `field` has fields, and `expression` the rules in CEL.
//! `numbers` and `texts` read the standard rules into a `Draft`.

mod draft;
mod expression;
mod field;
mod numbers;
mod options;
mod texts;

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;

use self::options::{RULES, each, merged, present};
use super::{
    Compiled, InvalidRule, ValueRules,
    model::{Checks, Group, MessageRules},
    plan::plans,
};
use crate::cel::{error::printable, types::Type};
use crate::descriptors::{
    rules::OptionLines,
    schema::{Field, LinkedFiles, Message},
};
use crate::pattern::Pattern;
use crate::raw_fields::{RawFields, flag};
use crate::validator::tables::Tables;
use crate::values::steps::Steps;

/// The maximum steps for compiling a contract's rules. They cover about 100,000 standard rules, or
/// 500 KB of expressions.
const STEPS_MAX: u64 = 50_000_000;

/// The steps charged for one rule. They also cover its memory.
const RULE_STEPS: usize = 500;

/// How many invalid rules are recorded, and how many get a line number, which takes a search
/// through the file.
const INVALID_RULES_MAX: usize = 1_000;
const PLACED_MAX: usize = 50;

/// Fields of `MessageRules`. `DISABLED` is from before version 1 of protovalidate.
const DISABLED: u32 = 1;
const CEL: u32 = 3;
const ONEOF: u32 = 4;
const CEL_EXPRESSION: u32 = 5;

/// The number of the options in the descriptor of a message, and in that of a field.
const MESSAGE_OPTIONS: u32 = 7;
const FIELD_OPTIONS: u32 = 8;

/// Compiles a contract's rules. Returns `None` if it has none.
pub(super) fn compile(
    schema: &LinkedFiles,
    raw_files: &[Bytes],
    roots: &[u32],
    tables: &Arc<Tables>,
) -> Option<ValueRules> {
    // Without validate.proto, an option with that number is an unrelated extension.
    let field_rules = field_rules(schema)?;
    let reached = schema.closure(roots).messages;
    if !reached.iter().any(|message| has_options(schema.message(*message))) {
        return None;
    }

    let mut compiler = Compiler::new(schema, tables, &reached, &reached);
    let mut messages = compiler.messages();
    let (with_rule_types, order);
    let mut tables = tables;
    if compiler.has_predefined {
        // The variables `rule` and `rules` have types of validate.proto. The roots keep their
        // indices.
        let roots = [roots, &[field_rules]].concat();
        (with_rule_types, order) =
            (Arc::new(Tables::compile(schema, &roots)), schema.closure(&roots).messages);
        tables = &with_rule_types;
        compiler =
            Compiler { has_rule_types: true, ..Compiler::new(schema, tables, &order, &reached) };
        messages = compiler.messages();
    }

    let mut places = OptionLines::new(raw_files);
    let placed = |(at, (site, why)): (usize, &(Site, String))| InvalidRule {
        file: printable(&schema.file(site.file).name, 200),
        line: if at < PLACED_MAX {
            places.line(site.file, &site.symbol, &site.options)
        } else {
            None
        },
        field: printable(&site.symbol, 200),
        why: printable(why, 600),
    };
    let invalid_rules: Vec<_> = compiler.invalid_rules.iter().enumerate().map(placed).collect();
    let compiled = (compiler.count > 0).then(|| Compiled {
        plans: plans(tables, &messages),
        tables: Arc::clone(tables),
        messages,
    });
    let depends_on_files = compiler.has_predefined || !invalid_rules.is_empty();
    Some(ValueRules {
        compiled,
        count: compiler.count,
        depends_on_files,
        invalid_rules,
        warnings: Vec::new(),
    })
}

/// The type of the option `buf.validate.field`. Early versions of validate.proto have another name
/// for it.
pub(crate) fn field_rules(schema: &LinkedFiles) -> Option<u32> {
    ["buf.validate.FieldRules", "buf.validate.FieldConstraints"]
        .into_iter()
        .find_map(|name| schema.find_message(name))
}

fn has_options(message: &Message) -> bool {
    let options = message
        .all_fields()
        .map(|field| &field.options)
        .chain(message.oneofs.iter().map(|oneof| &oneof.options));
    options
        .chain([&message.options])
        .any(|options| RawFields::new(options).any(|option| option.number == RULES))
}

struct Compiler<'s> {
    schema: &'s LinkedFiles,
    tables: &'s Tables,
    /// The schema indices of the messages whose rules apply.
    reached: &'s [u32],
    /// For a message of the schema, its index in the tables.
    indices: HashMap<u32, u32>,
    /// Whether the tables have the types of validate.proto, and whether a rule needs them.
    has_rule_types: bool,
    has_predefined: bool,
    /// The fields of the types of validate.proto, by message of the schema and number.
    rule_fields: HashMap<u32, HashMap<u32, &'s Field>>,
    patterns: HashMap<String, Result<Arc<Pattern>, String>>,
    no_checks: Arc<Checks>,
    steps: Steps,
    count: usize,
    /// The definition that is being compiled.
    site: Site,
    invalid_rules: Vec<(Site, String)>,
}

/// The location of a rule in the descriptors.
#[derive(Clone, Default)]
struct Site {
    file: u32,
    /// The full name of a message or a field.
    symbol: String,
    /// The field numbers that lead from its descriptor to the rule.
    options: Vec<u32>,
}

impl<'s> Compiler<'s> {
    /// `order` has the messages of the schema in the order of the tables.
    fn new(
        schema: &'s LinkedFiles,
        tables: &'s Tables,
        order: &[u32],
        reached: &'s [u32],
    ) -> Compiler<'s> {
        Compiler {
            schema,
            tables,
            reached,
            indices: order.iter().copied().zip(0..).collect(),
            has_rule_types: false,
            has_predefined: false,
            rule_fields: HashMap::new(),
            patterns: HashMap::new(),
            no_checks: Arc::default(),
            steps: Steps::new(STEPS_MAX),
            count: 0,
            site: Site::default(),
            invalid_rules: Vec::new(),
        }
    }

    /// The rules of each message in the tables.
    fn messages(&mut self) -> Vec<Option<MessageRules>> {
        let mut messages: Vec<MessageRules> =
            self.tables.messages.iter().map(|_| MessageRules::default()).collect();
        // Sorted by name, so that the rules left out when the steps run out do not depend on
        // declaration order.
        let mut reached: Vec<(&Message, u32)> = self
            .reached
            .iter()
            .map(|index| (self.schema.message(*index), self.indices[index]))
            .collect();
        reached.sort_unstable_by_key(|(message, _)| &message.full_name);
        for (message, index) in reached.into_iter().filter(|(message, _)| !message.map_entry) {
            messages[index as usize] = self.message(message, index);
        }
        without_empty(messages)
    }

    fn message(&mut self, message: &Message, index: u32) -> MessageRules {
        let options = merged(&message.options, RULES);
        if flag(&options, DISABLED) {
            return MessageRules::default();
        }
        self.site = Site {
            file: message.file,
            symbol: message.full_name.clone(),
            options: vec![MESSAGE_OPTIONS, RULES],
        };
        let mut own = Checks::default();
        self.expressions(
            &mut own,
            &options,
            [CEL, CEL_EXPRESSION],
            None,
            &Type::of_message(self.tables, index),
        );
        let mut groups: Vec<Group> = (0..)
            .zip(each(&options, ONEOF))
            .filter_map(|(at, rule)| self.group(index, rule, at))
            .collect();
        let mut grouped: Vec<u32> =
            groups.iter().flat_map(|group| group.members.iter().copied()).collect();
        grouped.sort_unstable();
        for number in present(&options)
            .into_iter()
            .filter(|number| ![DISABLED, CEL, ONEOF, CEL_EXPRESSION].contains(number))
        {
            self.unknown_rule(number);
        }
        groups.extend(self.oneofs(message, index));

        let mut fields = Vec::new();
        for field in message.all_fields() {
            let at = self
                .tables
                .find_field(index, field.number)
                .expect("the tables have all fields of a message");
            let symbol = if field.extension {
                field.name.clone()
            } else {
                format!("{}.{}", message.full_name, field.name)
            };
            let file = self.schema.symbols.get(&symbol).map_or(message.file, |symbol| symbol.file);
            self.site = Site { file, symbol, options: vec![FIELD_OPTIONS, RULES] };
            match merged(&field.options, RULES) {
                options if !field.extension => fields.extend(self.field(
                    field,
                    at,
                    &options,
                    grouped.binary_search(&at).is_ok(),
                )),
                options if options.is_empty() => {}
                _ => self.leave_out(&[], "protovalidate does not check extensions".to_owned()),
            }
        }
        MessageRules { own: self.shared(own), groups, fields }
    }

    /// The oneofs with `required = true`.
    fn oneofs(&mut self, message: &Message, index: u32) -> Vec<Group> {
        let mut members = vec![Vec::new(); message.oneofs.len()];
        for field in self.tables.field_range(index) {
            if let Some(oneof) = self.tables.field(field).oneof {
                members[oneof as usize].push(field);
            }
        }

        let required = message
            .oneofs
            .iter()
            .zip(members)
            .filter(|(oneof, _)| !oneof.synthetic && flag(&merged(&oneof.options, RULES), 1));
        let groups = required.map(|(oneof, members)| Group {
            oneof: Some(oneof.name.as_str().into()),
            members,
            required: true,
        });
        groups.filter(|_| self.admit(&[], 0)).collect()
    }

    /// Reads a `MessageOneofRule`, the one at this position of its message.
    fn group(&mut self, message: u32, rule: &[u8], at: u32) -> Option<Group> {
        let mut members = Vec::new();
        for name in each(rule, 1).map(String::from_utf8_lossy) {
            self.afford(&[ONEOF, at], 20 + self.tables.field_range(message).len())?;
            let why = match self.tables.field_named(message, &name) {
                Some(member) if !members.contains(&member) => {
                    members.push(member);
                    continue;
                }
                Some(_) => format!("the rule `oneof` names the field `{name}` twice"),
                None => format!(
                    "the rule `oneof` names the field `{name}`, which the message does not have"
                ),
            };
            self.leave_out(&[ONEOF, at], why);
            return None;
        }

        if members.is_empty() {
            self.leave_out(&[ONEOF, at], "the rule `oneof` names no field".to_owned());
            return None;
        }
        self.admit(&[ONEOF, at], 0).then_some(Group {
            oneof: None,
            members,
            required: flag(rule, 2),
        })
    }

    /// Counts a rule, if the steps allow one more.
    fn admit(&mut self, options: &[u32], steps: usize) -> bool {
        let is_admitted = self.afford(options, RULE_STEPS + steps).is_some();
        self.count += usize::from(is_admitted);
        is_admitted
    }

    /// Charges steps. If too few are left, the rule is recorded as invalid and skipped.
    fn afford(&mut self, options: &[u32], steps: usize) -> Option<()> {
        let charged = self.steps.charge(steps).ok();
        if charged.is_none() {
            self.leave_out(
                options,
                "the contract has more rules than the broker compiles; use fewer or shorter ones"
                    .to_owned(),
            );
        }
        charged
    }

    fn unknown_rule(&mut self, number: u32) {
        self.leave_out(
            &[number],
            format!("this version of the broker does not know the rule with the number {number}"),
        );
    }

    /// Records an invalid rule. `options` is its path from the current site.
    fn leave_out(&mut self, options: &[u32], why: String) {
        if self.invalid_rules.len() < INVALID_RULES_MAX {
            let why = printable(&why, 1_000);
            self.invalid_rules.push((
                Site { options: [&self.site.options, options].concat(), ..self.site.clone() },
                why,
            ));
        }
    }

    fn shared(&self, checks: Checks) -> Arc<Checks> {
        if checks.is_empty() { Arc::clone(&self.no_checks) } else { Arc::new(checks) }
    }
}

/// Removes the messages from which no rule is reachable, and the fields that only lead to them.
fn without_empty(messages: Vec<MessageRules>) -> Vec<Option<MessageRules>> {
    let has_own = |message: &MessageRules| {
        !message.own.is_empty()
            || !message.groups.is_empty()
            || message.fields.iter().any(|field| field.has_own())
    };
    let mut has_rules: Vec<bool> = messages.iter().map(has_own).collect();
    let mut users = vec![Vec::new(); messages.len()];
    for (user, message) in messages.iter().enumerate() {
        message
            .fields
            .iter()
            .filter_map(|field| field.inner)
            .for_each(|inner| users[inner as usize].push(user));
    }

    let mut pending: Vec<usize> =
        (0..messages.len()).filter(|message| has_rules[*message]).collect();
    while let Some(used) = pending.pop() {
        pending.extend(
            users[used].iter().filter(|user| !std::mem::replace(&mut has_rules[**user], true)),
        );
    }

    let kept = |(mut message, is_kept): (MessageRules, &bool)| {
        for field in &mut message.fields {
            field.inner = field.inner.filter(|inner| has_rules[*inner as usize]);
        }
        message.fields.retain(|field| field.has_own() || field.inner.is_some());
        is_kept.then_some(message)
    };
    messages.into_iter().zip(&has_rules).map(kept).collect()
}
