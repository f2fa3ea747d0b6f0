//! Waits for child processes to exit. If a process prints nothing until the timeout, it is killed
//! and the test fails.

use std::io::Read;
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use super::patience::{Wait, timed_out};

/// A process that can be awaited with a timeout.
pub trait Finish {
    /// Waits for the exit, and returns the status and the output that has not been read yet.
    fn finish(&mut self) -> Output;
}

impl Finish for Command {
    /// Runs the command without input.
    #[track_caller]
    fn finish(&mut self) -> Output {
        self.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        self.spawn().unwrap_or_else(|error| panic!("{self:?}: {error}")).finish()
    }
}

impl Finish for Child {
    #[track_caller]
    fn finish(&mut self) -> Output {
        drop(self.stdin.take());
        let stdout = self.stdout.take().map(PipeOutput::read).unwrap_or_default();
        let stderr = self.stderr.take().map(PipeOutput::read).unwrap_or_default();
        let mut wait = Wait::default();
        let status = loop {
            if stdout.is_complete()
                && stderr.is_complete()
                && let Some(status) = self.try_wait().expect("the process was ours")
            {
                break status;
            }
            if !wait.keep_waiting(stdout.length() + stderr.length()) {
                let command = std::fs::read_to_string(format!("/proc/{}/cmdline", self.id()))
                    .unwrap_or_default();
                let command = command.trim_end_matches('\0').replace('\0', " ");
                // The process may have exited while one of its children still holds its pipes.
                let _ = self.kill();
                let _ = self.wait();
                let said = [stdout.take(), stderr.take()].concat();
                timed_out(&format!(
                    "`{command}` says more or ends; it has said: {}",
                    String::from_utf8_lossy(&said)
                ));
            }
        };
        Output { status, stdout: stdout.take(), stderr: stderr.take() }
    }
}

/// The output of one pipe, collected by a thread.
#[derive(Default)]
struct PipeOutput {
    bytes: Arc<Mutex<Vec<u8>>>,
    reader: Option<JoinHandle<()>>,
}

impl PipeOutput {
    fn read(mut pipe: impl Read + Send + 'static) -> PipeOutput {
        let bytes = Arc::new(Mutex::new(Vec::new()));
        let read = Arc::clone(&bytes);
        let reader = std::thread::spawn(move || {
            let mut chunk = [0; 16 << 10];
            while let Ok(length @ 1..) = pipe.read(&mut chunk) {
                read.lock().expect("no panic").extend_from_slice(&chunk[..length]);
            }
        });
        PipeOutput { bytes, reader: Some(reader) }
    }

    fn is_complete(&self) -> bool {
        self.reader.as_ref().is_none_or(JoinHandle::is_finished)
    }

    fn length(&self) -> u64 {
        self.bytes.lock().expect("no panic").len() as u64
    }

    fn take(&self) -> Vec<u8> {
        std::mem::take(&mut *self.bytes.lock().expect("no panic"))
    }
}
