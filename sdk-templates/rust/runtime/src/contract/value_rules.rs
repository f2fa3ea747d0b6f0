//! The hook by which a program checks value rules before a message leaves it. protovalidate has no
//! official library for Rust.

use qwerq_proto::ErrorCode;

use crate::contract::Contract;
use crate::error::{BrokenRule, Error, Refusal};

/// The maximum number of violations reported, matching the broker.
const RULES_LISTED_MAX: usize = 20;

/// Checks the value rules of a message type. With `with = ["validate"]`, generated code needs it
/// for each contract that has rules. Publishes, calls and outboxes then refuse a message that
/// breaks one, with `schema-violation`.
///
/// ```
/// # struct Order { total_cents: i64 }
/// use qwerq::{BrokenRule, ValueRules};
///
/// impl ValueRules for Order {
///     fn broken_rules(&self) -> Vec<BrokenRule> {
///         let free = (self.total_cents <= 0).then(|| BrokenRule::new("total_cents", "int64.gt", "must be greater than 0"));
///         free.into_iter().collect()
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` has value rules, and nothing checks them",
    note = "implement `qwerq::ValueRules` for it, or remove \"validate\" from `with` in qwerq.toml"
)]
pub trait ValueRules {
    /// Returns the rules that the message violates, or an empty list if it is valid.
    fn broken_rules(&self) -> Vec<BrokenRule>;
}

/// A function that returns the value rules that a message breaks; see [`Contract::VALUE_RULES`].
pub type RuleCheck<M> = fn(&M) -> Vec<BrokenRule>;

/// A function that checks the value rules of an encoded payload.
pub(crate) type PayloadCheck = fn(&[u8]) -> Result<(), Error>;

impl BrokenRule {
    /// Creates a violation from a field path, a rule id and a human-readable message.
    pub fn new(
        field: impl Into<String>,
        rule: impl Into<String>,
        message: impl Into<String>,
    ) -> BrokenRule {
        BrokenRule { field: field.into(), rule: rule.into(), message: message.into() }
    }
}

/// Returns the contract's payload check, if client-side validation is enabled.
pub(crate) const fn payload_check<C: Contract>() -> Option<PayloadCheck> {
    let check_payload: PayloadCheck =
        |payload| match <C::Message as prost::Message>::decode(payload) {
            Ok(message) => check::<C>(&message),
            Err(error) => Err(Error::local(
                ErrorCode::SchemaViolation,
                format!("the payload is not a {}: {error}", C::MESSAGE_TYPE),
            )),
        };
    if C::VALUE_RULES.is_some() { Some(check_payload) } else { None }
}

/// Refuses a message that breaks rules, with the details that a broker gives.
fn check<C: Contract>(message: &C::Message) -> Result<(), Error> {
    let message_type = C::MESSAGE_TYPE;
    let broken = C::VALUE_RULES.map(|broken_rules| broken_rules(message)).unwrap_or_default();
    if broken.is_empty() {
        return Ok(());
    }

    let mut error = ErrorCode::SchemaViolation
        .with("")
        .detail("violation", "rule")
        .detail("type", message_type);
    let mut said = Vec::new();
    for (number, BrokenRule { field, rule, message }) in (1..=RULES_LISTED_MAX).zip(&broken) {
        let suffix = if number == 1 { String::new() } else { format!(".{number}") };
        for (name, value) in [("path", field), ("rule", rule), ("rule_message", message)] {
            error = error.detail(&format!("{name}{suffix}"), value);
        }
        said.push(format!("{field}{}{message} [{rule}]", if field.is_empty() { "" } else { ": " }));
    }
    let message = format!("the {message_type} breaks its value rules: {}", said.join("; "));
    Err(Error::Refused(Box::new(Refusal { message, ..Refusal::from(error) })))
}
