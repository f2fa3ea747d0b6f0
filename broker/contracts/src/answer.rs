//! [`Answer`]: a contract's reply or result type.
//!
//! Validation and compatibility treat both kinds alike. They differ in the fingerprint, and in that
//! a reply type makes the queue callable.

/// The full name of the type that a handler returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer<'a> {
    /// Nothing.
    None,
    /// The reply to a call.
    Reply(&'a str),
    /// The result in the ack of a message.
    Result(&'a str),
}

impl<'a> Answer<'a> {
    /// Chooses between the two type names. An empty name counts as absent, and a reply type takes
    /// precedence.
    #[must_use]
    pub fn of(reply_type: &'a str, result_type: &'a str) -> Answer<'a> {
        match (reply_type, result_type) {
            ("", "") => Answer::None,
            ("", result) => Answer::Result(result),
            (reply, _) => Answer::Reply(reply),
        }
    }

    /// Like [`Answer::of`], for optional names.
    #[must_use]
    pub fn either(reply_type: Option<&'a str>, result_type: Option<&'a str>) -> Answer<'a> {
        reply_type.map(Answer::Reply).or(result_type.map(Answer::Result)).unwrap_or(Answer::None)
    }

    /// Returns the full name of the type, if there is one.
    #[must_use]
    pub fn name(self) -> Option<&'a str> {
        match self {
            Answer::None => None,
            Answer::Reply(name) | Answer::Result(name) => Some(name),
        }
    }

    pub(crate) fn is_result(self) -> bool {
        matches!(self, Answer::Result(_))
    }
}

/// An optional name stands for a reply type.
impl<'a> From<Option<&'a str>> for Answer<'a> {
    fn from(reply_type: Option<&'a str>) -> Answer<'a> {
        reply_type.map_or(Answer::None, Answer::Reply)
    }
}
