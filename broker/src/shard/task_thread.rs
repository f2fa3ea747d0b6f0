//! [`TaskThread`]: a background thread that starts on first use and runs tasks in order.

use std::io;
use std::sync::mpsc::{SendError, Sender, channel};
use std::thread;

type Task = Box<dyn FnOnce() + Send>;

/// The thread exits when this is dropped and its tasks have run.
#[derive(Default)]
pub(super) struct TaskThread {
    tasks: Option<Sender<Task>>,
}

impl TaskThread {
    /// Queues a task. Starts a thread called `name` if there is none yet, or if an earlier task has
    /// panicked.
    ///
    /// # Errors
    /// When the thread cannot be started.
    pub(super) fn run(
        &mut self,
        name: &str,
        task: impl FnOnce() + Send + 'static,
    ) -> io::Result<()> {
        let mut task: Task = Box::new(task);
        if let Some(tasks) = &self.tasks {
            match tasks.send(task) {
                Ok(()) => return Ok(()),
                Err(SendError(unsent)) => task = unsent,
            }
        }

        let (tasks, inbox) = channel();
        thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || std::iter::once(task).chain(inbox).for_each(|task| task()))?;
        self.tasks = Some(tasks);
        Ok(())
    }
}
