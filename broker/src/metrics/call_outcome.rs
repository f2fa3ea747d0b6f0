//! The outcomes by which calls are counted.

/// How a call ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallOutcome {
    /// With a reply.
    Replied,
    /// With the responder's own error.
    Failed,
    /// With a reply that broke the contract or a limit.
    InvalidReply,
    /// At its deadline.
    TimedOut,
    /// By the caller's CANCEL.
    Cancelled,
    /// Its caller disconnected.
    CallerLost,
    /// Its responder disconnected.
    ResponderLost,
    /// Nobody served the queue.
    NoResponders,
    /// Too many calls were waiting.
    Overloaded,
    /// The request broke the contract, a limit or a rule.
    Refused,
    /// With an error by which the handler rejected the request, such as `not-found`.
    ApplicationError,
}

impl CallOutcome {
    /// All outcomes.
    pub const ALL: [CallOutcome; 11] = [
        CallOutcome::Replied,
        CallOutcome::ApplicationError,
        CallOutcome::Failed,
        CallOutcome::InvalidReply,
        CallOutcome::TimedOut,
        CallOutcome::Cancelled,
        CallOutcome::CallerLost,
        CallOutcome::ResponderLost,
        CallOutcome::NoResponders,
        CallOutcome::Overloaded,
        CallOutcome::Refused,
    ];

    /// The value of the label `outcome`.
    pub fn label(self) -> &'static str {
        match self {
            CallOutcome::Replied => "replied",
            CallOutcome::Failed => "failed",
            CallOutcome::InvalidReply => "invalid-reply",
            CallOutcome::TimedOut => "timeout",
            CallOutcome::Cancelled => "cancelled",
            CallOutcome::CallerLost => "caller-lost",
            CallOutcome::ResponderLost => "responder-lost",
            CallOutcome::NoResponders => "no-responders",
            CallOutcome::Overloaded => "overloaded",
            CallOutcome::Refused => "refused",
            CallOutcome::ApplicationError => "application-error",
        }
    }

    /// Whether the service is at fault, and not the caller or its request.
    pub fn is_fault(self) -> bool {
        match self {
            CallOutcome::Failed
            | CallOutcome::InvalidReply
            | CallOutcome::TimedOut
            | CallOutcome::ResponderLost
            | CallOutcome::NoResponders
            | CallOutcome::Overloaded => true,
            CallOutcome::Replied
            | CallOutcome::ApplicationError
            | CallOutcome::Cancelled
            | CallOutcome::CallerLost
            | CallOutcome::Refused => false,
        }
    }
}
