//! The runner, which plays the client's part of the case: a word on a line of its own is a `tell`
//! of the other side.

use std::io::{BufRead, Write};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, TryRecvError};
use std::time::Duration;

use anyhow::{Result, bail, ensure};

pub(crate) struct Runner(Receiver<String>);

impl Runner {
    pub(crate) fn new() -> Runner {
        let (sender, words) = mpsc::channel();
        std::thread::spawn(move || {
            let lines = std::io::stdin().lock().lines().map_while(Result::ok);
            lines.take_while(|line| sender.send(line.clone()).is_ok()).for_each(drop);
        });
        Runner(words)
    }

    /// Says a word, or at first the address.
    ///
    /// # Errors
    /// When nobody listens any more.
    pub(crate) fn tell(&self, word: &str) -> Result<()> {
        let mut stdout = std::io::stdout().lock();
        writeln!(stdout, "{word}")?;
        Ok(stdout.flush()?)
    }

    /// Waits for a word.
    ///
    /// # Errors
    /// When another one comes, or none.
    pub(crate) fn told(&self, word: &str, timeout: Duration) -> Result<()> {
        match self.0.recv_timeout(timeout) {
            Ok(said) => ensure!(said == word, "the client's side told `{said}`"),
            Err(RecvTimeoutError::Disconnected) => bail!("the client's steps have ended"),
            Err(RecvTimeoutError::Timeout) => {
                bail!("the client's side told nothing for {} s", timeout.as_secs())
            }
        }
        Ok(())
    }

    /// Whether it has played all its steps.
    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.0.try_recv(), Err(TryRecvError::Disconnected))
    }
}

/// Lets the handler of that payload go on. It blocks its thread, so its runner cannot read a word.
/// It waits for a file instead.
///
/// # Errors
/// When the file cannot be created.
pub(crate) fn unblock(payload: &str) -> Result<()> {
    std::fs::File::create(
        std::env::temp_dir().join(format!("qwerq-suite-{}-{payload}", std::process::id())),
    )?;
    Ok(())
}
