//! A source file, which is rewritten with the line endings and byte order mark that it had.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use super::FileUpdate;
use crate::compile::has_cr_line_ends;
use crate::diagnostic::Diagnostic;
use crate::saved_text;

/// The maximum size of a file.
const BYTES_MAX: usize = 4 << 20;

const MARK: &str = "\u{feff}";

#[derive(Default)]
pub(super) struct TextFile {
    pub(super) path: PathBuf,
    /// The contents with `\n` line endings and no byte order mark.
    pub(super) text: String,
    has_mark: bool,
    /// The file's line ending, unless that is `\n`.
    line_ending: Option<&'static str>,
}

impl TextFile {
    /// Reads a file or pipe. UTF-16 is accepted, because PowerShell redirects output that way.
    pub(super) fn read(path: &Path) -> Result<TextFile, Diagnostic> {
        let error =
            |message: String| Diagnostic::error(message).at(path.display().to_string(), None);
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
            .map_err(|cause| error(format!("cannot read it: {cause}")))?;
        if bytes.len() > BYTES_MAX {
            return Err(error(format!("the file is larger than {} MiB", BYTES_MAX >> 20)));
        }

        let decoded = saved_text::text(&bytes).map_err(|wrong| {
            error(format!("the file is not UTF-8 ({})", wrong.cause())).help("save it as UTF-8")
        })?;
        let mut text = decoded.replace("\r\n", "\n");
        let mut line_ending = bytes.contains(&b'\r').then_some("\r\n");
        if has_cr_line_ends(&text) {
            text = text.replace('\r', "\n");
            line_ending = Some("\r");
        }
        Ok(TextFile {
            path: path.to_owned(),
            text: text.trim_start_matches(MARK).to_owned(),
            has_mark: bytes.starts_with(MARK.as_bytes()),
            line_ending,
        })
    }

    /// Like [`TextFile::read`], but treats a missing file as empty.
    pub(super) fn read_or_empty(path: &Path) -> Result<TextFile, Diagnostic> {
        if let Ok(false) = path.try_exists() {
            return Ok(TextFile { path: path.to_owned(), ..TextFile::default() });
        }
        TextFile::read(path)
    }

    /// Returns the update that gives the file this text, or `None` if it has it already.
    pub(super) fn update(&self, text: &str) -> Option<FileUpdate> {
        if text == self.text {
            return None;
        }

        let mut contents = text.replace('\n', self.line_ending.unwrap_or("\n"));
        if self.has_mark {
            contents.insert_str(0, MARK);
        }
        Some(FileUpdate { path: self.path.clone(), contents })
    }
}
