//! Builds the stack trace recorded in a dead letter. Rust errors carry no stack, so it uses the
//! error's backtrace or the location of the panic, `?` or verdict, followed by the handler's
//! location. The innermost frame comes first.

use std::cell::Cell;
use std::panic::Location;
use std::sync::Once;

/// The maximum length of a stack that is sent, in bytes, which is as much as the broker keeps of
/// it.
const STACK_BYTES_MAX: usize = 4096;

/// The heading of the backtrace in `anyhow`'s `Debug` output.
const BACKTRACE_TITLE: &str = "Stack backtrace:\n";

/// Crates whose frames are omitted.
const LIBRARIES: [&str; 6] = ["std::", "core::", "alloc::", "anyhow::", "tokio::", "qwerq::"];

thread_local! {
    /// The text and the place of this thread's last panic.
    static PANIC: Cell<Option<(Option<String>, String)>> = const { Cell::new(None) };
}

/// The name and the source location of a handler, which end its stack traces.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Origin {
    pub(crate) name: &'static str,
    pub(crate) place: &'static Location<'static>,
}

/// Builds a stack trace from the failure's `inner` frames and the handler's location.
pub(crate) fn of(origin: Origin, inner: &str) -> String {
    let mut stack = format!(
        "{inner}in handler {} at {}:{}",
        origin.name,
        origin.place.file(),
        origin.place.line()
    );
    stack.truncate(stack.floor_char_boundary(STACK_BYTES_MAX));
    stack
}

/// The line for a place; empty if the place is in this crate or in the standard library.
pub(crate) fn line(place: &Location<'_>) -> String {
    let own_folder = &file!()[..file!().len() - "handler/stack.rs".len()];
    let is_foreign =
        place.file().starts_with(own_folder) || place.file().contains("library/core/src/");
    if is_foreign { String::new() } else { format!("at {place}\n") }
}

/// The program's frames of the backtrace in an error's debug form; empty if there is none.
pub(crate) fn frames(debug: &str) -> String {
    let mut frames = String::new();
    let mut is_wanted = false;
    for line in debug
        .rsplit_once(BACKTRACE_TITLE)
        .map_or("", |(_, backtrace)| backtrace)
        .lines()
        .map(str::trim)
    {
        if let Some((_, function)) =
            line.split_once(": ").filter(|(number, _)| number.parse::<u32>().is_ok())
        {
            let path = function.trim_start_matches('<');
            if path.starts_with("qwerq::worker::") {
                break;
            }
            is_wanted = !LIBRARIES.iter().any(|library| path.starts_with(library));
            frames.extend([function, "\n"].into_iter().filter(|_| is_wanted));
        } else if is_wanted {
            frames.extend(["    ", line, "\n"]);
        }
    }
    frames
}

/// Installs a panic hook that records the panic's location and then calls the previous hook.
pub(crate) fn note_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let earlier = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let noted = panic
                .location()
                .map(|place| (panic.payload_as_str().map(str::to_owned), line(place)));
            // Thread-locals are unavailable while a thread exits.
            let _ = PANIC.try_with(|last| last.set(noted));
            earlier(panic);
        }));
    });
}

/// The line for the panic with this text that this thread has just caught. A panic that was resumed
/// from another thread has none.
pub(crate) fn of_panic(text: &str) -> String {
    PANIC
        .take()
        .filter(|(said, _)| said.as_deref().is_none_or(|said| said == text))
        .map(|(_, line)| line)
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backtrace_keeps_the_frames_of_the_program() {
        let debug = "no customer\n\nStack backtrace:\n   0: anyhow::error::msg\n      at \
            anyhow/error.rs:1\n   1: shop::bill\n      at src/main.rs:7:5\n   2: \
            qwerq::worker::attempt::run\n   3: start_thread";
        assert_eq!(frames(debug), "shop::bill\n    at src/main.rs:7:5\n");
        assert_eq!(frames("no customer"), "");
    }
}
