//! The Java template view of the typed queues, and the embedded library.
//!
//! `qwerq_codegen::lower::java` fills these views.

use askama::Template;

use crate::groups::GroupConstant;

/// `Queues.java`.
#[derive(Debug, Template)]
#[template(path = "queues.java.jinja")]
pub struct QueuesFile {
    /// The package of the class, and of the services' stubs.
    pub package: String,
    /// Sorted by queue.
    pub queues: Vec<QueueView>,
}

/// One queue.
#[derive(Debug)]
pub struct QueueView {
    /// The queue's name.
    pub queue: String,
    /// The method of `Queues` that returns it.
    pub method: String,
    /// The name of its gRPC service.
    pub service: String,
    /// The class of published messages.
    pub published: String,
    /// The class of consumed messages.
    pub taken: String,
    /// The type of its handlers.
    pub handler: String,
    /// The field paths that its workers read, as a list of literals.
    pub reads: String,
    /// Its declared groups.
    pub groups: Vec<GroupConstant>,
}

impl QueuesFile {
    /// Renders the template.
    #[must_use]
    pub fn text(&self) -> String {
        let printed = self.render().expect("writing to a String cannot fail");
        format!("{}\n", printed.trim_end())
    }
}

macro_rules! classes {
    ($($name:literal),* $(,)?) => {
        [$((concat!($name, ".java"), include_str!(concat!("../java/runtime/qwerq/", $name, ".java")))),*]
    };
}

/// The library's files as they are put into the output: the name and the text.
pub fn runtime() -> impl Iterator<Item = (&'static str, String)> {
    let files = classes![
        "Client",
        "Handler",
        "Job",
        "Leases",
        "Options",
        "Queue",
        "QueueException",
        "RejectException",
        "ResultHandler",
        "RetryKeys",
        "RunningWorker",
        "Service",
        "SnoozeException",
        "Task",
        "Worker",
    ];
    files.into_iter().map(|(name, text)| (name, format!("// {}\n{text}", crate::copy_header())))
}
