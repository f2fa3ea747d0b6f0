//! Compiler errors and warnings, each with a location, a message and a suggested fix.
//!
//! Stages collect diagnostics and go on, so that one run reports everything. Nothing here prints;
//! the command line does.

use std::fmt;

use qwerq_proto::printable;

/// Whether a diagnostic is a warning or an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// A problem that does not prevent code generation.
    Warning,
    /// A problem that prevents code generation.
    Error,
}

/// A location in a source file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The file system path if known, or else the import name.
    pub file: String,
    /// 1-based line and column; absent when only the file is known.
    pub line_column: Option<(usize, usize)>,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&printable::line(&self.file))?;
        if let Some((line, column)) = self.line_column {
            write!(f, ":{line}:{column}")?;
        }
        Ok(())
    }
}

/// An error or warning. Displays as `file:line:column: message`, with the hint on the next line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnostic {
    /// Whether a diagnostic is a warning or an error.
    pub severity: Severity,
    /// The source location, if any.
    pub place: Option<Place>,
    /// A description of the problem.
    pub message: String,
    /// A suggested fix.
    pub help: Option<String>,
}

impl Diagnostic {
    /// Creates an error with no location or hint.
    #[must_use]
    pub fn error(message: impl Into<String>) -> Diagnostic {
        Diagnostic { severity: Severity::Error, place: None, message: message.into(), help: None }
    }

    /// Creates a warning with no location or hint.
    #[must_use]
    pub fn warning(message: impl Into<String>) -> Diagnostic {
        Diagnostic { severity: Severity::Warning, ..Diagnostic::error(message) }
    }

    /// Sets the file and, optionally, the 1-based line and column.
    #[must_use]
    pub fn at(
        mut self,
        file: impl Into<String>,
        line_column: Option<(usize, usize)>,
    ) -> Diagnostic {
        self.place = Some(Place { file: file.into(), line_column });
        self
    }

    /// Sets the suggested fix.
    #[must_use]
    pub fn help(mut self, help: impl Into<String>) -> Diagnostic {
        self.help = Some(help.into());
        self
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(place) = &self.place {
            write!(f, "{place}: ")?;
        }
        f.write_str(&printable::line(&self.message))?;
        if let Some(help) = &self.help {
            write!(f, "\n  help: {}", printable::line(help))?;
        }
        Ok(())
    }
}

/// The errors and warnings from one run.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Diagnostics(pub Vec<Diagnostic>);

impl Diagnostics {
    /// Adds a diagnostic, ignoring duplicates such as those from a file that is imported many
    /// times.
    pub fn push(&mut self, diagnostic: Diagnostic) {
        if !self.0.contains(&diagnostic) {
            self.0.push(diagnostic);
        }
    }

    /// Returns whether any diagnostic is an error.
    #[must_use]
    pub fn has_errors(&self) -> bool {
        self.0.iter().any(|d| d.severity == Severity::Error)
    }
}

impl From<Diagnostic> for Diagnostics {
    fn from(diagnostic: Diagnostic) -> Diagnostics {
        Diagnostics(vec![diagnostic])
    }
}

impl fmt::Display for Diagnostics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, diagnostic) in self.0.iter().enumerate() {
            if at > 0 {
                f.write_str("\n")?;
            }
            let severity = match diagnostic.severity {
                Severity::Warning => "warning",
                Severity::Error => "error",
            };
            // Print a repeated hint only once.
            let repeated = at > 0 && self.0[at - 1].help == diagnostic.help;
            let shown = if repeated {
                Diagnostic { help: None, ..diagnostic.clone() }
            } else {
                diagnostic.clone()
            };
            write!(f, "{severity}: {shown}")?;
        }
        Ok(())
    }
}

/// Human-readable, because an error returned from a build script's `main` is printed with `Debug`.
impl fmt::Debug for Diagnostics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\n{self}")
    }
}

impl std::error::Error for Diagnostics {}
