//! Exit codes, and errors printed as cause, context and next step.
//!
//! Commands return a [`Failure`]; only `main` prints one and turns it into an exit code. The cause,
//! each context and the next step are one line each, whatever a client or a broker has put into
//! them. Only [`Failure::excerpt`] takes several lines.

use std::io;
use std::process::ExitCode;

use qwerq::Refusal;
use qwerq_proto::printable;

use crate::input::token_file;

/// Base URL of the error code documentation.
const PAGES: &str = concat!(env!("CARGO_PKG_REPOSITORY"), "/blob/main/docs/errors/");

/// The kind of failure, which determines the exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// 0: the reader of our output has exited, which is not an error
    /// (`qwer-q peek orders | head -1`).
    ClosedPipe,
    /// 1: the operation failed or was refused.
    Failed,
    /// 2: the command line, a variable or the settings file is wrong.
    Usage,
    /// 3: the broker is unreachable.
    Unreachable,
    /// 4: `gen verify` found contracts that differ from the lock but are compatible, or `apply
    /// --dry-run` found changes.
    Differs,
    /// 4: `status --check` found problems, and has already printed them.
    Unhealthy,
    /// 5: `gen verify` found contracts that break the code generated from the lock.
    Breaks,
}

/// An error as the user sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    exit: Exit,
    cause: String,
    context: Vec<String>,
    next_step: Option<String>,
    missing_queue: Option<String>,
}

impl Failure {
    /// Creates a failure for an operation that failed or was refused (exit code 1).
    pub fn failed(cause: impl Into<String>) -> Failure {
        Failure::new(Exit::Failed, cause)
    }

    /// Creates a usage error (exit code 2).
    pub fn usage(cause: impl Into<String>) -> Failure {
        Failure::new(Exit::Usage, cause)
    }

    /// Creates a failure for an unreachable server (exit code 3).
    pub fn unreachable(cause: impl Into<String>) -> Failure {
        Failure::new(Exit::Unreachable, cause)
    }

    /// Creates a failure for a check that found differences (exit code 4).
    pub fn differs(cause: impl Into<String>) -> Failure {
        Failure::new(Exit::Differs, cause)
    }

    /// Creates a silent failure for a status check that found problems (exit code 4).
    pub fn unhealthy() -> Failure {
        Failure::new(Exit::Unhealthy, "the check found problems")
    }

    /// Creates a failure for a check that found breaking changes (exit code 5).
    pub fn breaks(cause: impl Into<String>) -> Failure {
        Failure::new(Exit::Breaks, cause)
    }

    fn new(exit: Exit, cause: impl Into<String>) -> Failure {
        Failure {
            exit,
            cause: cause.into(),
            context: Vec::new(),
            next_step: None,
            missing_queue: None,
        }
    }

    /// Converts an error from writing to stdout. A closed pipe is not reported as an error.
    pub fn stdout(error: &io::Error) -> Failure {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Failure::new(Exit::ClosedPipe, "the output was closed"),
            _ => Failure::failed(format!("cannot write to stdout: {error}")),
        }
    }

    /// Converts an ERROR response from the broker. `queue` is used if the response does not name a
    /// queue.
    pub fn refused(refusal: &Refusal, queue: Option<&str>) -> Failure {
        use qwerq_proto::ErrorCode::{HarmfulChange, SchemaIncompatible};

        // Only these errors span several lines. They list breaks and harms, indented by two spaces.
        let is_list = matches!(refusal.known(), Some(SchemaIncompatible | HarmfulChange));
        let (cause, list) = refusal
            .message
            .split_once("\n  ")
            .filter(|_| is_list)
            .unwrap_or((&refusal.message, ""));
        let mut failure = Failure::failed(format!("{}: {cause}", refusal.name))
            .excerpt(list.replace("\n  ", "\n"));
        let place = place_in_expression(refusal);
        failure.context.extend(place.iter().flatten().cloned());
        for (name, value) in &refusal.details {
            let is_shown = place.is_some() || (name == "queue" && refusal.message.contains(value));
            if !is_shown {
                failure = failure.context(format!("{name}: {value}"));
            }
        }

        if refusal.known() == Some(qwerq_proto::ErrorCode::Unauthorized) {
            failure.context.extend(token_file::fallback_hint());
        }

        // A request/reply queue exists only once a responder serves it.
        if let Some(qwerq_proto::ErrorCode::QueueNotFound | qwerq_proto::ErrorCode::NoResponders) =
            refusal.known()
        {
            failure.missing_queue = refusal.detail("queue").or(queue).map(str::to_owned);
        }

        match next_step(refusal, queue) {
            Some(step) => failure.next_step(step),
            None => failure,
        }
    }

    /// Returns what went wrong, without the context and the next step.
    pub(crate) fn cause(&self) -> &str {
        &self.cause
    }

    /// Returns the queue name if a missing queue may have caused this failure.
    pub fn missing_queue(&self) -> Option<&str> {
        self.missing_queue.as_deref()
    }

    /// Adds a line of context, such as the operation or its input.
    pub fn context(mut self, line: impl Into<String>) -> Failure {
        let line = line.into();
        self.context.extend((!line.is_empty()).then(|| printable::line(&line).into_owned()));
        self
    }

    /// Adds the lines of a text as context, such as compiler output or a diff.
    pub fn excerpt(mut self, text: impl AsRef<str>) -> Failure {
        self.context.extend(printable::lines(text.as_ref()).lines().map(str::to_owned));
        self
    }

    /// Changes the exit code to 1, for commands that exit only with 0 or 1.
    pub fn into_failed(self) -> Failure {
        Failure { exit: Exit::Failed, ..self }
    }

    /// Changes the exit code to 2, for commands in which 1 has another meaning.
    pub fn into_usage(self) -> Failure {
        Failure { exit: Exit::Usage, ..self }
    }

    /// Rewrites the failure's text with `word`.
    pub fn reworded(self, word: impl Fn(&str) -> String) -> Failure {
        let context = self.context.iter().map(|line| word(line)).collect();
        Failure {
            cause: word(&self.cause),
            context,
            next_step: self.next_step.as_deref().map(&word),
            ..self
        }
    }

    /// Sets the suggested next step for the user.
    pub fn next_step(mut self, step: impl Into<String>) -> Failure {
        self.next_step = Some(step.into());
        self
    }

    /// The text that `main` prints: `error: cause`, then indented context, then the next step.
    pub fn report(&self) -> String {
        self.report_as("error")
    }

    /// Like [`Failure::report`], for a command that goes on in spite of the failure.
    pub fn warning(&self) -> String {
        self.report_as("warning")
    }

    fn report_as(&self, severity: &str) -> String {
        let mut text = format!("{severity}: {}\n", printable::line(&self.cause));
        for line in &self.context {
            text.push_str(&format!("  {line}\n"));
        }
        if let Some(step) = &self.next_step {
            text.push_str(&format!("  next: {}\n", printable::line(step)));
        }
        text
    }

    /// Formats the failure as one sentence, for logs and API responses.
    pub fn sentence(&self) -> String {
        let context = self.context.iter().map(|line| format!(": {line}"));
        let next = self.next_step.iter().map(|step| format!("; {step}"));
        std::iter::once(self.cause.clone()).chain(context).chain(next).collect()
    }

    /// Formats the failure with a location, as in `error: line 7: cause`.
    pub fn report_at(&self, place: &str) -> String {
        let cause = format!("{place}: {}", self.cause);
        Failure { cause, ..self.clone() }.report()
    }

    /// Returns whether the failure should exit without printing a message.
    pub fn is_silent(&self) -> bool {
        matches!(self.exit, Exit::ClosedPipe | Exit::Unhealthy)
    }

    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self.exit {
            Exit::ClosedPipe => 0,
            Exit::Failed => 1,
            Exit::Usage => 2,
            Exit::Unreachable => 3,
            Exit::Differs | Exit::Unhealthy => 4,
            Exit::Breaks => 5,
        })
    }
}

/// Returns the line of an invalid expression, and a second line with a caret under the error.
fn place_in_expression(refusal: &Refusal) -> Option<[String; 2]> {
    /// Number of characters to show on each side of the error.
    const AROUND: usize = 60;
    let index = |name| refusal.detail(name)?.parse::<usize>().ok()?.checked_sub(1);
    let line = refusal.detail("expression")?.split('\n').nth(index("line")?)?;
    let column = index("column")?;
    let skipped = column.saturating_sub(AROUND);
    let part = |from, count| {
        printable::line(&line.chars().skip(from).take(count).collect::<String>()).into_owned()
    };
    let before =
        format!("{}{}", if skipped > 0 { "..." } else { "" }, part(skipped, column - skipped));
    let after = if line.chars().count() > column + AROUND { "..." } else { "" };
    Some([
        format!("{before}{}{after}", part(column, AROUND)),
        format!("{}^", " ".repeat(before.chars().count())),
    ])
}

/// Returns a suggested fix for error codes that have an obvious one.
fn next_step(refusal: &Refusal, queue: Option<&str>) -> Option<String> {
    use qwerq_proto::ErrorCode as Code;
    if refusal.message.contains("`qwer-q ") {
        // The broker's message already suggests a command.
        return None;
    }

    let queue = refusal.detail("queue").or(queue).unwrap_or("QUEUE");
    let step = match refusal.known()? {
        Code::QueueNotFound if queue.ends_with(".dlq") => {
            format!("`qwer-q dlq list -q {}` is empty until then", queue.trim_end_matches(".dlq"))
        }
        Code::QueueNotFound => {
            format!(
                "`qwer-q queue list` shows the queues; `qwer-q queue create {queue}` creates one"
            )
        }
        Code::QueueExists => format!(
            "`qwer-q queue info {queue}` shows the current options; `qwer-q queue update` changes \
             them"
        ),
        Code::GroupNotFound => format!("`qwer-q group list -q {queue}` shows the groups"),
        Code::GroupExists => format!(
            "`qwer-q group info GROUP -q {queue}` shows its position; `qwer-q group seek` moves it"
        ),
        Code::GroupRequired => "choose a consumer group with --group".to_owned(),
        Code::WrongMode => format!("`qwer-q queue info {queue}` shows the mode"),
        Code::QueueFull if refusal.detail("lane").is_some() => {
            format!(
                "`qwer-q lane list {queue}` shows the largest lanes; `qwer-q queue update {queue} \
                 --lane-max-messages N` raises the limit"
            )
        }
        Code::QueueFull => {
            let limit = refusal.detail("limit").unwrap_or("max_messages").replace('_', "-");
            format!(
                "`qwer-q queue info {queue}` shows the backlog of each group; `qwer-q queue \
                 update {queue} --{limit} N` raises the limit"
            )
        }
        Code::MessageTooLarge => {
            format!(
                "send a smaller message, or raise the limit with `qwer-q queue update {queue} \
                 --max-message-bytes SIZE`"
            )
        }
        Code::DedupFull => {
            format!(
                "wait until older keys expire, or raise the limit with `qwer-q queue update \
                 {queue} --dedup-max-keys N`"
            )
        }
        Code::HarmfulChange => "follow the `instead` suggestion, or add --yes to do it".to_owned(),
        Code::DefinitionChanged => "run the command again".to_owned(),
        Code::StaleLease => "the message will be redelivered; settle that delivery".to_owned(),
        Code::VersionUnsupported => {
            "run `qwer-q backup`, which works with the older broker, and upgrade it; until then, \
             use the qwer-q of the broker's version"
                .into()
        }
        Code::Unauthorized => "set the token with --auth-token or QWERQ_AUTH_TOKEN".into(),
        Code::Forbidden if refusal.detail("field").is_some() => {
            "select by a field that is not masked, or add --reveal".into()
        }
        Code::Forbidden => {
            "use another token, or ask an admin to create one with that permission".into()
        }
        Code::SchemaViolation => {
            format!("correct the payload; `qwer-q contract get -q {queue}` shows the contract")
        }
        Code::InvalidExpression => {
            format!("correct the expression; `qwer-q contract get -q {queue}` shows the fields")
        }
        Code::ContractRequired | Code::SchemaNotFound => {
            format!("`qwer-q contract register -q {queue} -p FILE -m TYPE` gives it a contract")
        }
        Code::TypeNotFound => "give the full name with its package, such as shop.v1.Order".into(),
        Code::ReservedQueue => "publish to the queue itself; only the broker writes to .dlq".into(),
        Code::Overloaded | Code::Draining | Code::NotLeader | Code::StorageFull => {
            "try again later".to_owned()
        }
        Code::Internal => "read the broker's log".to_owned(),
        code => format!("see {PAGES}{}.md", code.name()),
    };
    Some(step)
}

/// Converts an error to a failure, with its source chain as context.
pub fn chain(error: &dyn std::error::Error) -> Failure {
    let mut failure = Failure::failed(error.to_string());
    let mut cause = error.source();
    let mut previous = error.to_string();
    while let Some(error) = cause {
        let text = error.to_string();
        // Some errors already include their source in their message.
        if !previous.contains(&text) {
            failure = failure.context(&text);
        }
        previous = text;
        cause = error.source();
    }
    failure
}

#[cfg(test)]
mod tests {
    use super::*;
    use qwerq_proto::ErrorCode;

    #[test]
    fn a_refusal_reads_as_cause_context_and_next_step() {
        let violation = ErrorCode::SchemaViolation
            .with("orders: field `quantity` has wire type 2, not 0")
            .detail("queue", "orders")
            .detail("path", "lines[3].quantity")
            .detail("offset", 17);
        assert_eq!(
            Failure::from(qwerq::Error::from(violation)).report(),
            "error: schema-violation: orders: field `quantity` has wire type 2, not 0\n  \
             offset: 17\n  path: lines[3].quantity\n  \
             next: correct the payload; `qwer-q contract get -q orders` shows the contract\n"
        );
    }

    #[test]
    fn a_next_step_that_the_broker_names_is_not_repeated() {
        let missing = ErrorCode::QueueNotFound
            .with("there is no queue `a`; see `qwer-q queue list`")
            .detail("queue", "a");
        let report = Failure::from(qwerq::Error::from(missing)).report();
        assert_eq!(
            report,
            "error: queue-not-found: there is no queue `a`; see `qwer-q queue list`\n"
        );
    }

    #[test]
    fn only_an_incompatibility_error_spans_several_lines() {
        let text = "a:\n  b\n    c\u{7}";
        let report = |code: ErrorCode| {
            Failure::from(qwerq::Error::from(code.with(text).detail("path", "x\nnext: y"))).report()
        };
        let list = report(ErrorCode::SchemaIncompatible);
        let other = report(ErrorCode::InvalidArgument);
        assert!(
            list.starts_with(
                "error: schema-incompatible: a:\n  b\n    c\\u0007\n  path: x\\nnext: y\n"
            ),
            "{list}"
        );
        assert!(
            other.starts_with(
                "error: invalid-argument: a:\\n  b\\n    c\\u0007\n  path: x\\nnext: y\n"
            ),
            "{other}"
        );
    }

    #[test]
    fn the_caret_points_at_the_error_in_an_expression() {
        let shown = |expression: &str, line: u32, column: usize| {
            let error = ErrorCode::InvalidExpression
                .with("no")
                .detail("expression", expression)
                .detail("line", line);
            Failure::from(qwerq::Error::from(error.detail("column", column))).context
        };
        assert_eq!(shown("a > 1 &&\n\t\"ä\" == b", 2, 9), ["\\t\"ä\" == b", "         ^"]);
        assert_eq!(shown("a >", 1, 4), ["a >", "   ^"]);
        let long = "x".repeat(300);
        let sixty = "x".repeat(60);
        assert_eq!(
            shown(&long, 1, 101),
            [format!("...{sixty}{sixty}..."), format!("{}^", " ".repeat(63))]
        );
    }

    #[test]
    fn a_closed_pipe_is_not_an_error() {
        let gone = Failure::stdout(&io::Error::from(io::ErrorKind::BrokenPipe));
        assert!(gone.is_silent());
        assert!(!Failure::stdout(&io::Error::other("disk full")).is_silent());
    }
}
