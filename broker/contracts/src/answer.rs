//! [`Answer`]: a contract's reply or result type.
//!
//! Validation and compatibility treat both kinds alike. Only the fingerprint and the use differ: a
//! reply makes a service.

/// What a handler returns, by the full name of its type.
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
    /// The answer of a contract with these names. An empty name is none, and a reply type goes
    /// first.
    #[must_use]
    pub fn of(reply_type: &'a str, result_type: &'a str) -> Answer<'a> {
        match (reply_type, result_type) {
            ("", "") => Answer::None,
            ("", result) => Answer::Result(result),
            (reply, _) => Answer::Reply(reply),
        }
    }

    /// The same for optional names.
    #[must_use]
    pub fn either(reply_type: Option<&'a str>, result_type: Option<&'a str>) -> Answer<'a> {
        reply_type.map(Answer::Reply).or(result_type.map(Answer::Result)).unwrap_or(Answer::None)
    }

    /// The name of its type.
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
