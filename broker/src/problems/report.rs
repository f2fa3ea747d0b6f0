//! [`Report`] writes one problem for people and programs: a short title and its cause as sentences
//! with marked parts, details, and remedies.

use qwerq_proto::{excerpt, wire};

/// A builder for the description of a problem. Text from clients must go through [`Report::name`],
/// [`Report::quote`] or [`Report::detail`], which shorten it.
pub(crate) struct Report(wire::Trouble);

impl Report {
    /// Starts a report about the broker.
    pub(crate) fn new(kind: &str, severity: &str) -> Report {
        Report(wire::Trouble {
            kind: kind.to_owned(),
            severity: severity.to_owned(),
            ..wire::Trouble::default()
        })
    }

    /// Starts a report about a queue. The first sentence begins with its name.
    pub(crate) fn of_queue(kind: &str, severity: &str, queue: &str) -> Report {
        let mut report = Report::new(kind, severity);
        queue.clone_into(&mut report.0.queue);
        report.phrase(queue, "queue");
        report
    }

    /// Starts a report that begins by saying that a queue does not exist.
    pub(crate) fn of_missing_queue(kind: &str, severity: &str, queue: &str) -> Report {
        let mut report = Report::of_name(kind, severity, queue);
        report.text(" does not exist, and");
        report
    }

    /// Starts a report about a queue that does not exist. Its name is not styled as a queue,
    /// because there is no page to link to.
    pub(crate) fn of_name(kind: &str, severity: &str, queue: &str) -> Report {
        let mut report = Report::new(kind, severity);
        queue.clone_into(&mut report.0.queue);
        report.name(queue).detail("exists", false);
        report
    }

    /// Sets the affected group. The sentence names it only if `is_named`.
    pub(crate) fn in_group(&mut self, group: &str, is_named: bool) -> &mut Report {
        group.clone_into(&mut self.0.group);
        if is_named { self.text(" (group ").name(group).text(")") } else { self }
    }

    /// Sets the wall-clock time at which the problem began.
    pub(crate) fn since(&mut self, wall_ms: u64) -> &mut Report {
        self.0.since_ms = Some(wall_ms);
        self
    }

    pub(crate) fn text(&mut self, text: impl AsRef<str>) -> &mut Report {
        match self.0.phrases.last_mut().filter(|last| last.style.is_empty()) {
            Some(last) => last.text.push_str(text.as_ref()),
            None => {
                self.phrase(text.as_ref(), "");
            }
        }
        self
    }

    pub(crate) fn name(&mut self, name: &str) -> &mut Report {
        self.phrase(&excerpt(name), "name")
    }

    pub(crate) fn router(&mut self, router: &str) -> &mut Report {
        self.name(router).detail("router", router)
    }

    /// Appends the description of another problem.
    pub(crate) fn cite(&mut self, other: &wire::Trouble) -> &mut Report {
        for wire::Phrase { text, style } in &other.phrases {
            self.phrase(text, if style == "title-end" { "" } else { style });
        }
        self
    }

    /// Names a client, in the sentence and in the details.
    pub(crate) fn client(&mut self, name: &str) -> &mut Report {
        if name.is_empty() {
            self.text("a client without a name")
        } else {
            self.name(name).detail("client", name)
        }
    }

    /// Adds the address of the client that was just named, to the sentence and to the details.
    pub(crate) fn at(&mut self, address: &str) -> &mut Report {
        if address.is_empty() {
            self
        } else {
            self.text(" at ").name(address).detail("address", address)
        }
    }

    /// Quotes the error of a client, in the sentence and in the details.
    pub(crate) fn quote(&mut self, error: &str) -> &mut Report {
        self.phrase(&format!("\"{}\"", excerpt(error)), "quote").detail("error", error)
    }

    /// Adds an error of the broker to the sentence and to the details.
    pub(crate) fn error(&mut self, error: &str) -> &mut Report {
        self.text(&*excerpt(error)).detail("error", error)
    }

    /// Ends the title with `punctuation`. What follows is the cause, which the dashboard shows on a
    /// line of its own.
    pub(crate) fn end_title(&mut self, punctuation: &str) -> &mut Report {
        self.phrase(punctuation, "title-end")
    }

    pub(crate) fn highlight(&mut self, value: impl AsRef<str>) -> &mut Report {
        self.phrase(value.as_ref(), "figure")
    }

    pub(crate) fn detail(&mut self, name: &str, value: impl ToString) -> &mut Report {
        self.0.details.insert(name.to_owned(), excerpt(&value.to_string()).into());
        self
    }

    pub(crate) fn remedy(&mut self, remedy: wire::Remedy) -> &mut Report {
        self.0.remedies.push(remedy);
        self
    }

    pub(crate) fn finish(&mut self) -> wire::Trouble {
        std::mem::take(&mut self.0)
    }

    fn phrase(&mut self, text: &str, style: &str) -> &mut Report {
        self.0.phrases.push(wire::Phrase { text: text.to_owned(), style: style.to_owned() });
        self
    }
}
