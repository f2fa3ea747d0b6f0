//! The keywords of a JSON Schema that matter to a contract without changing the kind of its values.

use qwerq_contracts::json::Json;

use super::shape::{entries, get, list, text};

/// The keywords of a schema, together with those of its references and combinators.
#[derive(Default)]
pub(super) struct Keywords<'a> {
    pub(super) default: Option<&'a Json>,
    /// Whether a constraint may refuse the zero, empty string or empty list of an unset field.
    pub(super) refuses_zero: bool,
    /// Whether an object is limited to the properties that it declares.
    pub(super) is_closed: bool,
    /// Whether the value is or directly contains a password, as pydantic's `SecretStr` is.
    pub(super) is_secret: bool,
    /// The schemas that apply only to some values, such as `then`.
    pub(super) conditional: Vec<&'a Json>,
}

impl<'a> Keywords<'a> {
    /// Reads a schema's own keywords.
    pub(super) fn of(schema: &'a Json) -> Keywords<'a> {
        let forbids = |keyword: &str| get(schema, keyword) == Some(&Json::Bool(false));

        let mut conditional = Vec::new();
        if get(schema, "if").is_some() {
            conditional.extend(get(schema, "then"));
            conditional.extend(get(schema, "else"));
        }
        for keyword in ["dependentSchemas", "dependencies"] {
            conditional.extend(entries(schema, keyword).iter().map(|(_, dependent)| dependent));
        }

        Keywords {
            default: get(schema, "default"),
            refuses_zero: refuses_zero(schema),
            is_closed: forbids("additionalProperties") || forbids("unevaluatedProperties"),
            is_secret: has_password(schema),
            conditional,
        }
    }

    /// Adds the keywords of another schema for the same value. The first default wins.
    pub(super) fn merge(mut self, other: Keywords<'a>) -> Keywords<'a> {
        self.default = self.default.or(other.default);
        self.refuses_zero |= other.refuses_zero;
        self.is_closed |= other.is_closed;
        self.is_secret |= other.is_secret;
        self.conditional.extend(other.conditional);
        self
    }
}

/// Whether a value is what a reader gets for an unset field without presence.
pub(super) fn is_zero(value: &Json) -> bool {
    match value {
        Json::Null => false,
        Json::Bool(value) => !value,
        Json::Number(_) | Json::Digits(_) => value.as_f64() == Some(0.0),
        Json::String(text) => text.is_empty(),
        Json::Array(items) => items.is_empty(),
        Json::Object(entries) => entries.is_empty(),
    }
}

/// Looks into lists, maps and unions. The properties of an object are fields of their own.
fn has_password(schema: &Json) -> bool {
    let single = ["items", "additionalProperties"].into_iter().filter_map(|it| get(schema, it));
    let several = ["prefixItems", "anyOf", "oneOf"].into_iter().flat_map(|it| list(schema, it));
    text(schema, "format") == Some("password") || single.chain(several).any(has_password)
}

fn refuses_zero(schema: &Json) -> bool {
    let bound = |keyword: &str| get(schema, keyword).and_then(Json::as_f64);
    let lower_bounds = ["minimum", "minLength", "minItems", "minProperties"];
    let is_out_of_range = lower_bounds.into_iter().filter_map(bound).any(|least| least > 0.0)
        || bound("exclusiveMinimum").is_some_and(|limit| limit >= 0.0)
        || bound("maximum").is_some_and(|most| most < 0.0)
        || bound("exclusiveMaximum").is_some_and(|limit| limit <= 0.0);

    let has_form = text(schema, "type") == Some("string")
        && (get(schema, "format").is_some() || get(schema, "pattern").is_some());
    let constants = get(schema, "const").map_or(list(schema, "enum"), std::slice::from_ref);
    let is_no_choice = !constants.is_empty() && !constants.iter().any(is_zero);

    is_out_of_range || has_form || is_no_choice || get(schema, "prefixItems").is_some()
}
