//! Collects the rules that a payload breaks, with the field paths of protovalidate: `lines[2].sku`,
//! `labels["env"]`.

use super::model::Label;
use crate::cel::error::printable;
use crate::validator::{
    tables::Tables,
    violation::{RuleDetail, Violation, ViolationKind},
};
use crate::values::{EvaluationError, reader::Key};

/// The maximum length of a map key in a path, in characters.
const KEY_CHARS_MAX: usize = 64;

/// The maximum length of a path, in characters.
const PATH_CHARS_MAX: usize = 1_000;

/// Why a walk ends early.
pub(super) enum Halt {
    /// No more violations are wanted.
    Enough,
    Failed(EvaluationError),
}

impl From<EvaluationError> for Halt {
    fn from(error: EvaluationError) -> Halt {
        Halt::Failed(error)
    }
}

/// One segment of a field path. Fields are indices in the tables.
#[derive(Clone, Copy)]
pub(super) enum RuleSegment<'a> {
    Field(u32),
    Oneof(&'a str),
    Element(usize),
    Value(Key<'a>),
    /// The key itself is checked, not its value.
    Key(Key<'a>),
}

pub(super) struct Report<'a> {
    pub(super) tables: &'a Tables,
    /// The type of the payload.
    pub(super) root: u32,
    /// The current field path.
    pub(super) path: Vec<RuleSegment<'a>>,
    pub(super) violations: Vec<Violation>,
    /// The number of violations to collect. With 0, the first violation ends the walk without being
    /// recorded.
    pub(super) violations_max: usize,
}

impl Report<'_> {
    pub(super) fn broken(&mut self, label: &Label, message: &str) -> Result<(), Halt> {
        self.add(label, message, false)
    }

    /// Reports a rule that could not be evaluated. It counts as broken, so that a payload cannot
    /// bypass a rule by making it fail.
    pub(super) fn unevaluated(
        &mut self,
        label: &Label,
        error: EvaluationError,
    ) -> Result<(), Halt> {
        self.add(label, &format!("cannot be evaluated: {error}"), true)?;
        if error == EvaluationError::TooManySteps { Err(Halt::Enough) } else { Ok(()) }
    }

    fn add(&mut self, label: &Label, message: &str, unevaluated: bool) -> Result<(), Halt> {
        if self.violations.len() < self.violations_max {
            let path = self.path_text();
            let message = printable(message, Label::MESSAGE_CHARS_MAX);
            let for_key = matches!(self.path.last(), Some(RuleSegment::Key(_)));
            let subject = match self.path.last() {
                None => "the message".to_owned(),
                Some(RuleSegment::Key(_)) => format!("the key of `{path}`"),
                Some(RuleSegment::Oneof(_)) => format!("oneof `{path}`"),
                Some(_) => format!("field `{path}`"),
            };
            let rule = if label.id.is_empty() {
                "a rule".to_owned()
            } else {
                format!("the rule `{}`", label.id)
            };
            self.violations.push(Violation {
                kind: ViolationKind::Rule,
                message: format!("{subject} breaks {rule}: {message}"),
                path,
                offset: 0,
                message_type: self.tables.message_name(self.root).to_owned(),
                rule: label.id.clone(),
                detail: Some(Box::new(RuleDetail {
                    message,
                    rule_path: label.path.clone(),
                    for_key,
                    unevaluated,
                })),
            });
        }
        if self.violations.len() < self.violations_max { Ok(()) } else { Err(Halt::Enough) }
    }

    fn path_text(&self) -> String {
        let mut text = String::new();
        for step in &self.path {
            let dot = if text.is_empty() { "" } else { "." };
            text += &match *step {
                _ if text.len() > PATH_CHARS_MAX => break,
                RuleSegment::Field(index) => {
                    format!("{dot}{}", self.tables.field_name(self.tables.field(index)))
                }
                RuleSegment::Oneof(name) => format!("{dot}{name}"),
                RuleSegment::Element(index) => format!("[{index}]"),
                RuleSegment::Key(key) | RuleSegment::Value(key) => match key {
                    Key::Bool(key) => format!("[{key}]"),
                    Key::Number(key) => format!("[{key}]"),
                    Key::Text(key) => {
                        let key =
                            String::from_utf8_lossy(&key[..key.len().min(4 * (KEY_CHARS_MAX + 1))]);
                        format!(
                            "[\"{}\"]",
                            printable(
                                &key.replace('\\', "\\\\").replace('"', "\\\""),
                                KEY_CHARS_MAX
                            )
                        )
                    }
                },
            };
        }
        printable(&text, PATH_CHARS_MAX)
    }
}
