//! The template view of a .proto file with a queue's gRPC service.
//!
//! `qwerq_codegen::lower::proto` fills this view.

use askama::Template;

/// `queues/NAME.proto`.
#[derive(Debug, Template)]
#[template(path = "service.proto.jinja")]
pub struct ServiceFile {
    /// The queue's name.
    pub queue: String,
    /// Whether the file is in edition 2023 instead of proto3.
    pub is_edition: bool,
    /// The package, which names the queue and its contract version.
    pub package: String,
    /// The imported paths, as literals.
    pub imports: Vec<String>,
    /// The `option` statements, each with its line feed.
    pub options: String,
    /// The service and its messages.
    pub service: String,
    /// The declaration of the type that Take returns for a subset.
    pub subset: Option<String>,
    /// The field paths of that subset, as literals.
    pub reads: Vec<String>,
}

impl ServiceFile {
    /// Renders the template.
    #[must_use]
    pub fn text(&self) -> String {
        let printed = self.render().expect("writing to a String cannot fail");
        format!("{}\n", printed.trim_end())
    }
}
