//! The check of a payload against the contract version of the client that receives it, and the
//! warning about a misread. Every route to a generated client uses both.

use std::sync::Arc;

use qwerq_proto::Excerpt;

use super::{ContractVersion, Registry, Side};
use crate::compatibility::{Difference, Effect};

/// The maximum size of a warning.
pub const MISREAD_WARNING_BYTES_MAX: usize = 1_500;

/// The way in which a payload reaches a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// A delivery to a consumer.
    Message,
    /// A listing of dead letters.
    DeadLetter,
    /// A call to a responder.
    Request,
    /// The reply to a caller.
    Reply,
    /// The result in a message's status.
    Result,
    /// The body of a schedule.
    Schedule,
}

impl Route {
    /// The noun for the client that receives the payload.
    #[must_use]
    pub fn reader(self) -> &'static str {
        match self {
            Route::Message => "consumer",
            Route::Request => "responder",
            Route::Reply => "caller",
            Route::DeadLetter | Route::Result | Route::Schedule => "client",
        }
    }

    /// The noun for one payload, and its plural.
    #[must_use]
    pub fn nouns(self) -> [&'static str; 2] {
        match self {
            Route::Message => ["message", "messages"],
            Route::DeadLetter => ["dead letter", "dead letters"],
            Route::Request => ["request", "requests"],
            Route::Reply => ["reply", "replies"],
            Route::Result => ["result", "results"],
            Route::Schedule => ["schedule", "schedules"],
        }
    }
}

/// A pair of versions, and why one misreads a payload of the other. Version 0 stands for a contract
/// that is not registered.
#[derive(Debug, Clone)]
pub struct Misread {
    /// How the payload reaches the reader.
    pub route: Route,
    /// The payload's version.
    pub written: u32,
    /// The reader's version.
    pub read: u32,
    /// The field, with its two declarations.
    pub difference: Difference,
}

impl Registry {
    /// Checks a payload for a client that reads `fields`, or else all of them. A member that the
    /// client lacks comes before any other difference. `payload` is called only if the versions
    /// differ in a way that can matter.
    pub fn misread<P: AsRef<[u8]>>(
        &self,
        route: Route,
        reader: &ContractVersion,
        writer: &ContractVersion,
        fields: Option<&Arc<[String]>>,
        payload: impl FnOnce() -> P,
    ) -> Option<Misread> {
        if reader.contract.fingerprint() == writer.contract.fingerprint() {
            return None;
        }
        let side =
            if matches!(route, Route::Reply | Route::Result) { Side::Reply } else { Side::Message };
        let reading = self.reading_of(side, &reader.contract, &writer.contract, fields);
        if !reading.may_misread() && !reading.lacks_members() {
            return None;
        }
        let payload = payload();
        let payload = payload.as_ref();
        let difference = reading.unknown_member(payload).or_else(|| reading.misread(payload))?;
        let difference = difference.clone();
        Some(Misread { route, written: writer.version, read: reader.version, difference })
    }
}

impl Misread {
    /// Returns the error of the dead letter that a withheld message becomes.
    #[must_use]
    pub fn error(&self) -> String {
        let Misread { written, read, difference, .. } = self;
        let reader = Misread::version_text("version", *read);
        format!(
            "the message has contract version {written}, which a consumer of {reader} misreads: \
             {difference}"
        )
    }

    /// Whether the difference is a oneof member or a value of a closed enum that the reader lacks.
    #[must_use]
    pub fn is_unknown_member(&self) -> bool {
        self.difference.effect == Effect::Dropped
    }

    /// Returns the error of the failed attempt or call, if the reader lacks a member.
    #[must_use]
    pub fn member_error(&self) -> String {
        let Misread { route, written, read, difference } = self;
        let client = route.reader();
        let [payload, _] = route.nouns();
        let own = Misread::version_text("version", *read);
        let theirs = Misread::version_text("contract version", *written);
        format!(
            "the {payload} has the oneof member or enum value `{}`, which a {client} of {own} \
             lacks; deploy a {client} of {theirs}",
            difference.path
        )
    }

    /// Returns the warning for a consumer of a stream that lacks a member.
    #[must_use]
    pub fn member_warning(&self, stream: &str) -> String {
        let Misread { written, read, difference, .. } = self;
        let own = Misread::version_text("contract version", *read);
        let theirs = Misread::version_text("version", *written);
        let text = format!(
            "this consumer of `{stream}` has {own}, and reads the oneof member or enum value `{}` \
             of {theirs} as unset. To handle such events, regenerate and deploy it",
            difference.path
        );
        Excerpt::<MISREAD_WARNING_BYTES_MAX>::from(text).into()
    }

    /// Returns the warning for the reader's log.
    #[must_use]
    pub fn warning(&self, queue: &str) -> String {
        let Misread { route, written, read, difference } = self;
        let client = route.reader();
        let [_, payloads] = route.nouns();
        let own = Misread::version_text("contract version", *read);
        let theirs = Misread::version_text("version", *written);
        let remedy = match route {
            Route::Message => format!("Handle them with a consumer of {theirs}"),
            Route::Request | Route::Reply => {
                "Deploy callers and responders with the same contract".to_owned()
            }
            Route::DeadLetter | Route::Result | Route::Schedule => {
                format!("Read them with a client of {theirs}")
            }
        };

        let text = format!(
            "this {client} of `{queue}` has {own}, and misreads {payloads} of {theirs}: \
             {difference}. {remedy}"
        );
        Excerpt::<MISREAD_WARNING_BYTES_MAX>::from(text).into()
    }

    /// Returns a text such as `version 2`, or one for a contract that is not registered.
    #[must_use]
    pub fn version_text(noun: &str, version: u32) -> String {
        if version == 0 {
            "an unregistered contract".to_owned()
        } else {
            format!("{noun} {version}")
        }
    }
}
