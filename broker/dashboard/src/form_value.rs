//! Parses the text of a form field with the parsers of the command line. So a form accepts exactly
//! what its equivalent command accepts, and the scripts know no syntax.

use axum::Json;
use qwerq_cli_support::input::message_option::parse_priority;
use qwerq_cli_support::input::queue_option::flags;
use qwerq_cli_support::input::setting::Setting;
use qwerq_http::dashboard::Problem;
use qwerq_json::{ProblemBody, QueueOptions};
use qwerq_proto::controls::INHERIT;
use qwerq_proto::{ErrorCode, duration, excerpt, rate, wire};
use serde::Deserialize;
use serde_json::{Value, json};
use utoipa::IntoParams;

use super::extract::LenientQuery;

/// The maximum length of a field's text, in bytes. Errors quote it.
const TEXT_BYTES_MAX: usize = 512;

/// A form field.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Field {
    /// `option`, `group-option`, `duration`, `priority` or `rate`.
    kind: String,
    /// The name of the field.
    name: String,
    /// The text that the visitor has typed.
    text: String,
}

/// Parse a field of a dashboard form
#[utoipa::path(
    get, path = "/form-value", tag = "dashboard", params(Field),
    responses(
        (status = 200, description = "The members that the field adds to a request body", body = Object),
        (status = 400, description = "The text is not valid for this field", body = ProblemBody, content_type = "application/problem+json"),
    )
)]
pub(super) async fn form_value(
    LenientQuery(field): LenientQuery<Field>,
) -> Result<Json<Value>, Problem> {
    members(&field).map(Json).map_err(|why| ErrorCode::InvalidArgument.with(why).into())
}

fn members(Field { kind, name, text }: &Field) -> Result<Value, String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("the value is longer than {TEXT_BYTES_MAX} bytes"));
    }
    match kind.as_str() {
        "" => Ok(json!({})),
        "group-option" if text == INHERIT => Ok(json!({ name: INHERIT })),
        "option" | "group-option" => {
            let option = flags().find(|option| option.name == name);
            let option = option.ok_or_else(|| format!("`{}` is no option", excerpt(name)))?;
            let mut options = wire::QueueOptions::default();
            option.set(&mut options, text)?;
            Ok(json!(QueueOptions::from(options)))
        }
        "duration" => Ok(json!({ name: duration::parse_ms(text)? })),
        "priority" => Ok(json!({ name: parse_priority(text)? })),
        "rate" => {
            let (count, span_ms) = rate::parse(text)?;
            Ok(json!({ "count": count, "span_ms": span_ms }))
        }
        _ => Err(format!("`{}` is no kind of field", excerpt(kind))),
    }
}
