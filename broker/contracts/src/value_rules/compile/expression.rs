//! Compiles the rules that are written in CEL: custom ones, and predefined ones.
//!
//! A standard rule that a newer validate.proto has added is a predefined rule too, because that
//! file gives each rule an expression.

use bytes::Bytes;

use super::{
    Compiler,
    draft::Draft,
    options::{PREDEFINED, each, merged, text},
};
use crate::cel::{
    check::{Checked, Predefined, Purpose, compile},
    types::Type,
};
use crate::descriptors::schema::{Field, FieldType};
use crate::value_rules::model::{Checks, Label};

/// A `buf.validate.Rule`.
struct CelRule {
    id: String,
    message: String,
    expression: String,
}

impl CelRule {
    fn read(rule: &[u8]) -> CelRule {
        CelRule { id: text(rule, 1), message: text(rule, 2), expression: text(rule, 3) }
    }
}

impl<'s> Compiler<'s> {
    /// Compiles the fields `cel` and `cel_expression`, which have these numbers. The rules of a
    /// message have no path, and no `prefix`.
    pub(super) fn expressions(
        &mut self,
        checks: &mut Checks,
        options: &[u8],
        [long, short]: [u32; 2],
        prefix: Option<&str>,
        this: &Type,
    ) {
        let purpose = Purpose::Rule { this: this.clone(), predefined: None };
        let path = |name: &str, at: u32| {
            prefix.map(|prefix| format!("{prefix}{name}[{at}]")).unwrap_or_default()
        };
        for (at, expression) in (0..).zip(each(options, short).map(String::from_utf8_lossy)) {
            let rule = CelRule {
                id: expression.to_string(),
                message: String::new(),
                expression: expression.into_owned(),
            };
            self.expression(checks, &rule, &path("cel_expression", at), &[short, at], &purpose);
        }
        for (at, rule) in (0..).zip(each(options, long)) {
            self.expression(checks, &CelRule::read(rule), &path("cel", at), &[long, at], &purpose);
        }
    }

    /// Compiles the fields of a draft that are not standard rules.
    pub(super) fn predefined(
        &mut self,
        checks: &mut Checks,
        draft: &Draft<'_>,
        prefix: &str,
        this: &Type,
    ) {
        let numbers = draft.others();
        self.has_predefined |= !numbers.is_empty();
        if numbers.is_empty() || !self.has_rule_types {
            return;
        }

        let bytes = Bytes::copy_from_slice(draft.options);
        for number in numbers {
            let Some((message, index, field)) = self.rule_field(draft.kind, number) else {
                self.unknown_rule(number);
                continue;
            };
            if self.afford(&[number], 10 + field.options.len()).is_none() {
                return;
            }

            let name = self.tables.field_name(self.tables.field(index));
            let predefined = Some(Predefined { message, bytes: bytes.clone(), field: index });
            let purpose = Purpose::Rule { this: this.clone(), predefined };
            let path = format!("{prefix}{}.{name}", draft.kind);
            // An extension without an expression may be a value for another rule, or for another
            // tool.
            let rules = merged(&field.options, PREDEFINED);
            if rules.is_empty() && !field.extension {
                self.unknown_rule(number);
            }

            for rule in each(&rules, 1) {
                self.expression(checks, &CelRule::read(rule), &path, &[number], &purpose);
            }
        }
    }

    /// Looks up a field in a type's rules message. Returns the message's index, the field's index
    /// and its declaration.
    fn rule_field(&mut self, kind: &str, number: u32) -> Option<(u32, u32, &'s Field)> {
        let schema = self.schema;
        let kinds = &schema.message(super::field_rules(schema)?).fields;
        let FieldType::Message(rules) =
            kinds.iter().take(100).find(|field| field.name == kind)?.kind
        else {
            return None;
        };
        let by_number =
            || schema.message(rules).all_fields().map(|field| (field.number, field)).collect();
        let field = *self.rule_fields.entry(rules).or_insert_with(by_number).get(&number)?;
        let message = *self.indices.get(&rules)?;
        Some((message, self.tables.find_field(message, number)?, field))
    }

    fn expression(
        &mut self,
        checks: &mut Checks,
        rule: &CelRule,
        path: &str,
        options: &[u32],
        purpose: &Purpose,
    ) {
        if self.afford(options, super::RULE_STEPS).is_none() {
            return;
        }
        let returned_false = || {
            format!(
                "\"{}\" returned false",
                rule.expression.replace('\\', "\\\\").replace('"', "\\\"")
            )
        };
        let label = Label::new(
            &rule.id,
            path,
            &if rule.message.is_empty() { returned_false() } else { rule.message.clone() },
        );
        match compile(self.tables, &rule.expression, purpose, &mut self.steps) {
            Ok(Checked { program, .. }) => {
                self.count += 1;
                checks.expressions.push((program, label));
            }
            Err(error) => {
                let name = if label.id.is_empty() {
                    "a rule".to_owned()
                } else {
                    format!("the rule `{}`", label.id)
                };
                self.leave_out(options, format!("the expression of {name} is not valid: {error}"));
            }
        }
    }
}
