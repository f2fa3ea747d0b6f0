//! The empty marker file `has-tokens`, which records that the broker stores tokens.
//!
//! A broker without tokens requires no authentication. If damage destroys all tokens, the marker
//! tells `qwer-q doctor` to keep the broker locked. It is a separate file so that it survives the
//! loss of the store and journal. It also tells a start that the broker will be closed.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use qwerq_core::State;
use qwerq_storage::system::private;

const NAME: &str = "has-tokens";

/// The name of the token that a repair puts in the place of lost ones. It has no secret, so nobody
/// can present it.
pub(crate) const LOCK_TOKEN: &str = "lost-in-repair";

/// The advice for an operator whose broker has that token.
pub(crate) const REGAIN_ACCESS_HINT: &str = "To get in, start it with --auth-token SECRET, create \
    the tokens again with that secret, and run `qwer-q token revoke lost-in-repair`";

/// The file of one data directory.
pub(crate) struct TokenMark {
    data_dir: PathBuf,
    is_there: bool,
}

impl TokenMark {
    /// Whether the directory has the file.
    pub(crate) fn is_in(data_dir: &Path) -> bool {
        data_dir.join(NAME).exists()
    }

    /// Reads the marker at startup, and logs a warning if a repair has lost the tokens.
    pub(crate) fn at_start(data_dir: &Path, state: &State) -> TokenMark {
        if state.token(LOCK_TOKEN).is_some_and(<[u8]>::is_empty) {
            tracing::warn!(
                "A REPAIR HAS LOST THE TOKENS, and the broker stays closed. {REGAIN_ACCESS_HINT}"
            );
        }
        TokenMark { data_dir: data_dir.to_owned(), is_there: TokenMark::is_in(data_dir) }
    }

    /// Returns whether the marker disagrees with the state.
    pub(crate) fn is_stale(&self, state: &State) -> bool {
        self.is_there != state.tokens().next().is_some()
    }

    /// Makes the file agree with the state. After a failure the next start tries again.
    pub(crate) fn follow(&mut self, state: &State) {
        if !self.is_stale(state) {
            return;
        }
        self.is_there = !self.is_there;
        let path = self.data_dir.join(NAME);
        let changed = if self.is_there {
            private::create_file(&path).map(drop)
        } else {
            fs::remove_file(&path)
        };
        if let Err(error) = changed.and_then(|()| File::open(&self.data_dir)?.sync_all()) {
            tracing::warn!(%error, path = %path.display(), "cannot update the has-tokens marker \
                file; check the tokens after a repair");
        }
    }
}
