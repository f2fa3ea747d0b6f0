//! Errors that prevent a file from being applied, each with its location and a suggested fix.

use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics, Place};

#[derive(Debug, Default)]
pub(super) struct Mistakes(Vec<Diagnostic>);

impl Mistakes {
    pub(super) fn note(&mut self, place: &Place, what: impl Into<String>, help: impl Into<String>) {
        self.0
            .push(Diagnostic { place: Some(place.clone()), ..Diagnostic::error(what) }.help(help));
    }

    /// Records an error from a parser or the broker. Text after the last semicolon becomes the
    /// help, and `otherwise` is used if there is none.
    pub(super) fn note_sentence(&mut self, place: &Place, sentence: &str, otherwise: &str) {
        let (what, help) = sentence.rsplit_once("; ").unwrap_or((sentence, otherwise));
        self.note(place, what, help);
    }

    pub(super) fn append(&mut self, other: Mistakes) {
        self.0.extend(other.0);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Diagnostic> {
        self.0.iter()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the mistakes in file order, without duplicates.
    pub(super) fn sorted(mut self) -> Diagnostics {
        self.0.sort_by(|a, b| a.place.cmp(&b.place));
        self.0.dedup();
        Diagnostics(self.0)
    }
}
