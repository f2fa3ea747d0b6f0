//! Template views for outboxes and value rule checks, shared by Go, Python and TypeScript.

/// The queues that have an outbox, and those whose value rules the program checks.
#[derive(Debug, Clone, Default)]
pub struct OutboxView {
    /// The queues that take messages. One that answers calls has no outbox.
    pub members: Vec<OutboxQueue>,
    /// The queues with value rules, if the output has `validate`.
    pub checked: Vec<OutboxQueue>,
}

/// One queue, as the language writes it.
#[derive(Debug, Clone)]
pub struct OutboxQueue {
    /// The name of the generated member.
    pub name: String,
    /// The queue's name.
    pub queue: String,
    /// Go: the type of its messages. TypeScript: their descriptor. Python: empty.
    pub message: String,
    /// Go and Python: the variable with its contract. TypeScript: the fingerprint.
    pub contract: String,
}

/// Rust: the method that returns a queue's outbox.
#[derive(Debug)]
pub struct OutboxMethod {
    /// The queue's name.
    pub queue: String,
    /// `pub fn orders(&self) -> ... {`, in lines.
    pub signature: Vec<String>,
}
