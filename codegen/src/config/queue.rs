//! `[[queue]]` with its groups and schedules.
//!
//! This checks keys, types and names. The values of options stay text: `qwer-q apply` parses them
//! as it parses the flags of the same names.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_proto::queue_option::{QueueOption, REDRIVE_SCOPE, check_redrive_scope};
use qwerq_proto::{excerpt, name};
use toml::Spanned;
use toml::de::DeValue;

use super::approval::Approvals;
use super::keys::Section;
use super::router::{self, RouterTable};
use super::table::{ConfigError, Table, Value, each};

/// Queue options with their unparsed values, in command-line format.
pub type Options = Vec<(&'static QueueOption, Spanned<String>)>;

/// A `[[queue]]`.
#[derive(Debug, Clone)]
pub struct QueueConfig {
    /// The queue name. For a service, an optional override of its queue name prefix.
    pub name: Option<Spanned<String>>,
    /// The queue's message type or service, or `None` if no contract is declared.
    pub carried: Option<Carried>,
    /// The defining file, relative to the .proto folder. Needed only if several files define the
    /// type.
    pub proto: Option<Spanned<String>>,
    /// The key `approve_break`.
    pub approvals: Approvals,
    /// The queue options. For a service, they apply to each of its queues.
    pub options: Options,
    /// The key `sqs_attributes`, with each value as text.
    pub sqs_attributes: Option<Spanned<BTreeMap<String, String>>>,
    /// The key `sqs_tags`.
    pub sqs_tags: Option<Spanned<BTreeMap<String, String>>>,
    /// The `[[queue.group]]` tables. Empty for a service, unless it is a job router.
    pub groups: Vec<GroupConfig>,
    /// The `[[queue.schedule]]` tables. Empty for a service.
    pub schedules: Vec<ScheduleConfig>,
}

/// The contract declared for a queue.
#[derive(Debug, Clone)]
pub enum Carried {
    /// A single message type.
    Message {
        /// The full name of the message type.
        message: Spanned<String>,
        /// The full name of the type of replies.
        reply: Option<Spanned<String>>,
        /// The full name of the result type. Mutually exclusive with `reply`.
        result: Option<Spanned<String>>,
    },
    /// A service, which is a queue for each rpc.
    /// [`Config::router_name`](super::Config::router_name) tells a job router from a request/reply
    /// service.
    Service(Spanned<String>),
}

/// A `[[queue.group]]`.
#[derive(Debug, Clone)]
pub struct GroupConfig {
    /// The validated group name.
    pub name: Spanned<String>,
    /// The start position, used only when the group is created.
    pub from: Option<Spanned<String>>,
    /// The CEL filter from the `where` key.
    pub filter: Option<Spanned<String>>,
    /// Options that override the queue's options for this group.
    pub options: Options,
}

/// A `[[queue.schedule]]`. It has `cron` or `every`, and at most one of `body`, `hex` and `raw`.
#[derive(Debug, Clone)]
#[expect(
    missing_docs,
    reason = "each field is the key of the same name, which `keys.rs` describes"
)]
pub struct ScheduleConfig {
    pub name: Spanned<String>,
    pub cron: Option<Spanned<String>>,
    pub every: Option<Spanned<String>>,
    pub tz: Option<Spanned<String>>,
    pub missed: Option<Spanned<String>>,
    pub jitter: Option<Spanned<String>>,
    /// The payload. A TOML table is converted to JSON.
    pub body: Option<Spanned<String>>,
    pub hex: Option<Spanned<String>>,
    pub raw: Option<Spanned<String>>,
    pub headers: Option<Spanned<Vec<(String, String)>>>,
    pub key: Option<Spanned<String>>,
    pub lane: Option<Spanned<String>>,
    pub priority: Option<Spanned<String>>,
    pub ttl: Option<Spanned<String>>,
}

impl QueueConfig {
    /// Returns whether the table configures anything besides the contract.
    #[must_use]
    pub fn has_settings(&self) -> bool {
        let has_sqs = self.sqs_attributes.is_some() || self.sqs_tags.is_some();
        self.carried.is_none()
            || has_sqs
            || !self.options.is_empty()
            || !self.groups.is_empty()
            || !self.schedules.is_empty()
    }

    /// Returns whether `keep_finished` enables records, or `None` if the table lacks that key.
    pub(super) fn keeps_records(&self) -> Option<bool> {
        let (_, value) =
            self.options.iter().find(|(option, _)| option.flag == Some("keep-finished"))?;
        // `none`, `0` and `0s` all turn records off.
        Some(value.get_ref().bytes().any(|byte| (b'1'..=b'9').contains(&byte)))
    }
}

/// Reads the value of the key `queue`. Also returns which of the tables declare a router.
pub(super) fn queues(
    list: Option<Value<'_>>,
    mistakes: &mut Vec<ConfigError>,
) -> (Vec<QueueConfig>, Vec<RouterTable>) {
    let tables = each(list, Section::Queue, mistakes, |table| {
        let is_router = router::check_keys(table);
        Some((queue(table)?, is_router))
    });
    let routers = router::tables(&tables, mistakes);
    let queues: Vec<QueueConfig> = tables.into_iter().map(|(queue, _)| queue).collect();

    // A queue may be named twice if its tables have nothing but contracts.
    let single =
        || queues.iter().filter(|queue| !matches!(queue.carried, Some(Carried::Service(_))));
    let set_up: BTreeSet<_> = single()
        .filter(|queue| queue.has_settings())
        .filter_map(|queue| queue.name.as_ref())
        .collect();
    refuse_repeated(
        "queue",
        single().filter_map(|queue| queue.name.as_ref()).filter(|name| set_up.contains(name)),
        mistakes,
    );
    (queues, routers)
}

fn queue(table: &mut Table<'_, '_>) -> Option<QueueConfig> {
    let [has_name, has_message, has_service, has_jobs] =
        ["name", "message", "service", "jobs"].map(|key| table.has(key));
    let [name, message, reply, result, service, jobs, proto] =
        ["name", "message", "reply", "result", "service", "jobs", "proto"]
            .map(|key| table.text(key));
    let approvals = Approvals::take(table);
    let options = table.options();
    if let Some(scope) = table.text(REDRIVE_SCOPE)
        && let Err(help) = check_redrive_scope(scope.get_ref())
    {
        table.note(scope.span().start, "this redrive scope no longer exists", help);
    }
    let [sqs_attributes, sqs_tags] =
        ["sqs_attributes", "sqs_tags"].map(|key| attributes(table, key));
    let groups = each(table.take("group"), Section::Group, table.mistakes, group);
    let schedules = each(table.take("schedule"), Section::Schedule, table.mistakes, schedule);
    refuse_repeated("group", groups.iter().map(|group| &group.name), table.mistakes);
    refuse_repeated("schedule", schedules.iter().map(|schedule| &schedule.name), table.mistakes);
    let at = table.span.start;
    match (has_message, has_service) {
        _ if has_jobs => {}
        (true, true) => {
            table.note(at, "`message` and `service` cannot be used together", "remove one of them")
        }
        (false, true) if reply.is_some() => table.note(
            at,
            "`reply` cannot be used with `service`, whose RPCs define their own reply types",
            "remove `reply`",
        ),
        (false, true) if result.is_some() => table.note(
            at,
            "`result` cannot be used with `service`, whose RPCs return replies",
            "remove `result`",
        ),
        (true, false) if reply.is_some() && result.is_some() => table.note(
            at,
            "`reply` and `result` cannot be used together",
            "keep `reply` for a request/reply queue, or `result` for a queue that stores its \
             messages",
        ),
        (false, true) if !groups.is_empty() || !schedules.is_empty() => table.note(
            at,
            "a service expands to several queues, so it cannot have groups or schedules",
            "give each rpc a [[queue]] of its own, with `name`, `message` and `reply`; for \
             durable jobs, write `jobs` instead of `service`",
        ),
        (false, false) if reply.is_some() || result.is_some() || proto.is_some() => {
            table.missing("`message`", "add `message = \"shop.v1.Order\"`")
        }
        (_, false) if !has_name => table.missing("`name`", "add `name = \"orders\"`"),
        _ => {}
    }

    let carried = message
        .map(|message| Carried::Message { message, reply, result })
        .or(service.or(jobs).map(Carried::Service));
    let queue = QueueConfig {
        name,
        carried,
        proto,
        approvals,
        options,
        sqs_attributes,
        sqs_tags,
        groups,
        schedules,
    };
    if let Some(name) = queue.name.as_ref().filter(|_| queue.has_settings()) {
        check_name(table, "queue", name);
    }
    Some(queue)
}

fn group(table: &mut Table<'_, '_>) -> Option<GroupConfig> {
    let from = table.text("from");
    let filter = table.text("where");
    let options = table.options();
    Some(GroupConfig {
        name: name(table, "group", "add `name = \"billing\"`")?,
        from,
        filter,
        options,
    })
}

fn schedule(table: &mut Table<'_, '_>) -> Option<ScheduleConfig> {
    let count = |keys: &[&str]| keys.iter().filter(|key| table.has(key)).count();
    let timings = count(&["cron", "every"]);
    let messages = count(&["body", "hex", "raw"]);
    let at = table.span.start;
    let [cron, tz, missed, hex, raw, key, lane] =
        ["cron", "tz", "missed", "hex", "raw", "key", "lane"].map(|key| table.text(key));
    let [every, jitter, priority, ttl] =
        ["every", "jitter", "priority", "ttl"].map(|key| table.flag_value(key));
    let body = body(table);
    let headers = headers(table);
    let name = name(table, "schedule", "add `name = \"nightly\"`");
    match timings {
        0 => table.missing(
            "`cron` or `every`",
            "specify when the schedule runs: `cron = \"0 3 * * *\"` or `every = \"5m\"`",
        ),
        1 => {}
        _ => table.note(at, "`cron` and `every` cannot be used together", "remove one of them"),
    }

    if messages > 1 {
        table.note(at, "only one of `body`, `hex` and `raw` can be set", "keep one of them");
    }
    Some(ScheduleConfig {
        name: name?,
        cron,
        every,
        tz,
        missed,
        jitter,
        body,
        hex,
        raw,
        headers,
        key,
        lane,
        priority,
        ttl,
    })
}

/// The key `name`, which is taken last.
fn name(table: &mut Table<'_, '_>, of: &str, help: &str) -> Option<Spanned<String>> {
    if !table.has("name") {
        table.missing("`name`", help);
    }
    let name = table.text("name")?;
    check_name(table, of, &name);
    Some(name)
}

fn check_name(table: &mut Table<'_, '_>, of: &str, name: &Spanned<String>) {
    table.mistakes.extend(invalid_name(of, name));
}

/// Returns the error for the name of a queue, group or the like, if it is invalid.
pub(super) fn invalid_name(of: &str, name: &Spanned<String>) -> Option<ConfigError> {
    (!name::is_valid(name.get_ref())).then(|| ConfigError {
        at: name.span().start,
        what: format!("`{}` cannot be the name of a {of}", excerpt(name.get_ref())),
        help: format!(
            "use 1 to {} characters from A-Z a-z 0-9 . _ -, starting with a letter or a digit",
            name::NAME_BYTES_MAX
        ),
    })
}

fn refuse_repeated<'a>(
    of: &str,
    names: impl Iterator<Item = &'a Spanned<String>>,
    mistakes: &mut Vec<ConfigError>,
) {
    let mut seen = BTreeSet::new();
    for name in names.filter(|name| !seen.insert(name.get_ref().as_str())) {
        let what = format!("the {of} `{}` is declared twice", excerpt(name.get_ref()));
        mistakes.push(ConfigError {
            at: name.span().start,
            what,
            help: "join the two tables, or rename one".to_owned(),
        });
    }
}

fn body(table: &mut Table<'_, '_>) -> Option<Spanned<String>> {
    let value = table.take("body")?;
    let text = match value.get_ref() {
        DeValue::String(text) => text.to_string(),
        DeValue::Table(_) => json(value.get_ref()),
        _ => {
            table.wrong_type(
                "body",
                &value,
                "a table or text",
                "write `body = { id = \"close-the-day\" }`",
            );
            return None;
        }
    };
    Some(Spanned::new(value.span(), text))
}

/// A value as JSON, with the keys of tables in alphabetical order. Numbers keep their digits, so
/// that nothing is rounded here.
fn json(value: &DeValue<'_>) -> String {
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    match value {
        DeValue::String(text) => quoted(text),
        DeValue::Integer(number) => i128::from_str_radix(number.as_str(), number.radix())
            .map_or_else(|_| quoted(&number.to_string()), |number| number.to_string()),
        DeValue::Float(number) => match number.as_str().trim_start_matches('+') {
            "inf" => quoted("Infinity"),
            "-inf" => quoted("-Infinity"),
            "nan" | "-nan" => quoted("NaN"),
            digits => digits.to_owned(),
        },
        DeValue::Boolean(value) => value.to_string(),
        DeValue::Datetime(time) => quoted(&time.to_string()),
        DeValue::Array(items) => format!(
            "[{}]",
            items.iter().map(|item| json(item.get_ref())).collect::<Vec<_>>().join(",")
        ),
        DeValue::Table(fields) => {
            let sorted: BTreeMap<&str, _> =
                fields.iter().map(|(key, value)| (&**key.get_ref(), value.get_ref())).collect();
            let fields: Vec<_> = sorted
                .into_iter()
                .map(|(key, value)| format!("{}:{}", quoted(key), json(value)))
                .collect();
            format!("{{{}}}", fields.join(","))
        }
    }
}

fn attributes(table: &mut Table<'_, '_>, key: &str) -> Option<Spanned<BTreeMap<String, String>>> {
    let value = table.take(key)?;
    let Some(attributes) = value.get_ref().as_table() else {
        table.wrong_type(
            key,
            &value,
            "a table",
            &format!("write `{key} = {{ Name = \"value\" }}`"),
        );
        return None;
    };

    let attribute = |(name, value): (&Spanned<std::borrow::Cow<'_, str>>, &Value<'_>)| {
        let text = match value.get_ref() {
            plain @ (DeValue::Boolean(_) | DeValue::Integer(_)) => json(plain),
            _ => table.text_of(name.get_ref(), value)?.into_inner(),
        };
        Some((name.get_ref().to_string(), text))
    };
    Some(Spanned::new(value.span(), attributes.iter().filter_map(attribute).collect()))
}

fn headers(table: &mut Table<'_, '_>) -> Option<Spanned<Vec<(String, String)>>> {
    let value = table.take("headers")?;
    let Some(headers) = value.get_ref().as_table() else {
        table.wrong_type("headers", &value, "a table", "write `headers = { source = \"cron\" }`");
        return None;
    };
    let header = |(name, value): (&Spanned<std::borrow::Cow<'_, str>>, &Value<'_>)| {
        Some((name.get_ref().to_string(), table.text_of(name.get_ref(), value)?.into_inner()))
    };
    Some(Spanned::new(value.span(), headers.iter().filter_map(header).collect()))
}
