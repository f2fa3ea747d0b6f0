//! AddPermission and RemovePermission. They edit the attribute `Policy`, which is stored and has no
//! effect: tokens control access.

use qwerq_broker::front_end::QueueView;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{Call, queue_attributes};
use crate::error::{Error, Kind};
use crate::parameter::{invalid, is_word, missing, required};
use crate::settings::{Attributes, POLICY, Settings};

/// Maximum number of actions in a statement.
const ACTIONS_MAX: usize = 7;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Request {
    queue_url: Option<String>,
    label: Option<String>,
    #[serde(rename = "AWSAccountIds")]
    accounts: Option<Vec<String>>,
    actions: Option<Vec<String>>,
}

pub(super) async fn add(call: &Call<'_>, request: Request) -> Result<(), Error> {
    let view = call.to_update(request.queue_url.as_deref()).await?;
    let label = required("Label", request.label)?;
    let accounts = request
        .accounts
        .filter(|accounts| !accounts.is_empty())
        .ok_or_else(|| missing("AWSAccountIds"))?;
    let actions =
        request.actions.filter(|actions| !actions.is_empty()).ok_or_else(|| missing("Actions"))?;
    if actions.len() > ACTIONS_MAX {
        return Err(Kind::OverLimit.with(format!(
            "The permission has {} actions. Name at most {ACTIONS_MAX}.",
            actions.len()
        )));
    }

    let (mut policy, mut statements) = read(&view);
    if !is_word(&label) {
        return Err(invalid(
            "Label",
            &label,
            "Use 1 to 80 letters, digits, hyphens and underscores.",
        ));
    }

    if statements.iter().any(|statement| statement["Sid"] == label) {
        return Err(invalid("Label", &label, "A permission has this label. Remove it first."));
    }
    let arn = call.location().arn(&view.name);
    statements.push(json!({
        "Sid": label,
        "Effect": "Allow",
        "Principal": {"AWS": one_or_many(accounts.iter().map(|account| format!("arn:aws:iam::{account}:root")).collect())},
        "Action": one_or_many(actions.iter().map(|action| format!("SQS:{action}")).collect()),
        "Resource": arn,
    }));
    policy.entry("Version").or_insert_with(|| "2008-10-17".into());
    policy.entry("Id").or_insert_with(|| format!("{arn}/SQSDefaultPolicy").into());
    write(call, &view, policy, statements).await
}

pub(super) async fn remove(call: &Call<'_>, request: Request) -> Result<(), Error> {
    let view = call.to_update(request.queue_url.as_deref()).await?;
    let label = required("Label", request.label)?;
    let (policy, mut statements) = read(&view);
    let at = statements.iter().position(|statement| statement["Sid"] == label);
    statements.remove(at.ok_or_else(|| {
        invalid("Label", &label, "The attribute Policy has no statement with this Sid.")
    })?);
    write(call, &view, policy, statements).await
}

/// Parses a queue's policy. Returns the policy without its statements, and the statements.
fn read(view: &QueueView) -> (Map<String, Value>, Vec<Value>) {
    let mut policy: Map<String, Value> =
        serde_json::from_str(Settings(view).stored(POLICY)).unwrap_or_default();
    let statements = match policy.remove("Statement") {
        Some(Value::Array(statements)) => statements,
        one => one.into_iter().collect(),
    };
    (policy, statements)
}

/// Stores a policy, or removes it if it has no statements.
async fn write(
    call: &Call<'_>,
    view: &QueueView,
    mut policy: Map<String, Value>,
    statements: Vec<Value>,
) -> Result<(), Error> {
    let is_empty = statements.is_empty();
    policy.insert("Statement".to_owned(), statements.into());
    let text = if is_empty { String::new() } else { Value::from(policy).to_string() };
    queue_attributes::update(call, view, Attributes::from([(POLICY.to_owned(), text)])).await
}

fn one_or_many(mut texts: Vec<String>) -> Value {
    if texts.len() == 1 { texts.remove(0).into() } else { texts.into() }
}
