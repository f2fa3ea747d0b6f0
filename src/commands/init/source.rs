//! Where a project gets the client packages, which are in no registry yet.

use std::path::Path;

/// The repository that has this version's tag. The release workflow names the one that it runs in.
const REPOSITORY: &str = match option_env!("QWERQ_RELEASE_REPOSITORY") {
    Some(url) => url,
    None => env!("CARGO_PKG_REPOSITORY"),
};

/// A copy of the QWER-Q repository.
#[derive(Debug, Clone)]
pub(super) enum Source {
    /// The absolute path of a clone.
    Folder(String),
    /// A repository, at a tag or commit. Without `revision`, its default branch is used.
    Git { url: String, revision: Option<String> },
}

impl Source {
    /// Returns the clone that this binary was built in, or else the tag of its release.
    pub(super) fn of_this_build() -> Source {
        Source::folder(env!("CARGO_MANIFEST_DIR")).unwrap_or_else(|_| Source::Git {
            url: REPOSITORY.to_owned(),
            revision: Some(concat!("v", env!("CARGO_PKG_VERSION")).to_owned()),
        })
    }

    /// Parses a folder, `URL` or `URL#REVISION`.
    pub(super) fn parse(text: &str) -> Result<Source, String> {
        let (location, revision) = match text.split_once('#') {
            Some((location, revision)) => (location, Some(revision)),
            None => (text, None),
        };
        let url = match location.split_once(':') {
            Some((_, rest)) if rest.starts_with("//") => {
                location.trim_start_matches("git+").to_owned()
            }
            // Only Git itself understands the short form `git@host:path`.
            Some((host, path)) if host.contains('@') => format!("ssh://{host}/{path}"),
            _ => return Source::folder(text),
        };

        if url.contains(|character: char| character.is_whitespace() || character.is_control()) {
            return Err("a URL cannot contain spaces or control characters".to_owned());
        }
        if !revision.is_none_or(is_revision) {
            return Err("expected a tag or a commit after `#`".to_owned());
        }
        let url = url.trim_end_matches('/').to_owned();
        Ok(Source::Git { url, revision: revision.map(str::to_owned) })
    }

    /// Returns the path of a source that other computers cannot reach.
    pub(super) fn local_path(&self) -> Option<&str> {
        match self {
            Source::Folder(clone) => Some(clone),
            Source::Git { url, .. } => url.strip_prefix("file://"),
        }
    }

    fn folder(path: &str) -> Result<Source, String> {
        match Path::new(path).canonicalize() {
            Ok(clone) if clone.join("sdk-templates").is_dir() => {
                Ok(Source::Folder(clone.to_string_lossy().into_owned()))
            }
            _ => Err("expected a Git URL, or the folder of a clone of QWER-Q".to_owned()),
        }
    }
}

fn is_revision(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|next| next.is_ascii_alphanumeric() || "-_./".contains(next))
}
