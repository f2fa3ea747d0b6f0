//! [`Mistake`]: one reason why a definition is invalid, worded for a request and for a file.

use qwerq_proto::wire::{self, DefinitionPart};
use qwerq_proto::{ErrorCode, printable};

/// One reason why a definition is invalid.
#[derive(Debug, Clone)]
pub struct Mistake {
    /// Where it is, and how to correct it in qwerq.toml.
    pub report: wire::Mistake,
    /// The error with which a single request fails.
    pub error: wire::Error,
    /// The same mistake as a finding, for the reply to a contract that causes it.
    pub finding: Option<wire::SchemaFinding>,
}

impl Mistake {
    /// Creates a mistake in the group or schedule `name`, or in the queue if that is empty. The text
    /// after the last semicolon of the error is its remedy.
    #[must_use]
    pub fn new(part: DefinitionPart, name: &str, error: wire::Error) -> Mistake {
        let (what, help) =
            error.message.rsplit_once("; ").unwrap_or((&error.message, "correct the value"));
        let report = wire::Mistake {
            part: part.into(),
            name: name.to_owned(),
            key: error.details.get("field").cloned().unwrap_or_default(),
            code: error.code,
            what: what.to_owned(),
            help: help.to_owned(),
            can_be_forced: false,
        };
        Mistake { report, error, finding: None }
    }

    /// Creates the mistake that a new contract does not fit another part of the definition.
    pub(crate) fn misfit(
        (part, name): (DefinitionPart, &str),
        queue: &str,
        what: &str,
        finding: wire::SchemaFinding,
        can_be_forced: bool,
    ) -> Mistake {
        let what = printable::line(what);
        let force =
            if can_be_forced { "or use --force" } else { "this is refused even with --force" };
        let error = ErrorCode::SchemaIncompatible
            .with(format!("{what}\n  {}; {force}", finding.instead))
            .detail("queue", queue)
            .detail("rule", &finding.rule)
            .detail("path", &finding.path);
        let mut mistake = Mistake::new(part, name, error).what(what);
        mistake.report.can_be_forced = can_be_forced;
        Mistake { finding: Some(finding), ..mistake }
    }

    /// Names the option or field that is wrong.
    #[must_use]
    pub fn key(mut self, key: &str) -> Mistake {
        key.clone_into(&mut self.report.key);
        self
    }

    /// Replaces the description for the author of a file.
    #[must_use]
    pub fn what(mut self, what: impl Into<String>) -> Mistake {
        self.report.what = what.into();
        self
    }

    /// Replaces the remedy for the author of a file, who can change several parts at once.
    #[must_use]
    pub fn help(mut self, help: impl Into<String>) -> Mistake {
        self.report.help = help.into();
        self
    }
}
