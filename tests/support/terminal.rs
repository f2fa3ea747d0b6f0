//! Runs a command in a pseudo-terminal of a given width.

use std::fs::File;
use std::io::Read;
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};

use rustix::fs::{Mode, OFlags};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use super::child::Finish;
use super::patience::TimeoutReader;

/// Runs a command in a terminal of `columns` columns. Returns the lines of its stdout and stderr,
/// with colour codes.
pub fn shown(mut command: Command, columns: u16) -> Vec<String> {
    let ours =
        openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).expect("the system has terminals left");
    // Some systems cannot set CLOEXEC in `openpt`.
    fcntl_setfd(&ours, FdFlags::CLOEXEC).expect("it is open");
    grantpt(&ours).expect("it is ours");
    unlockpt(&ours).expect("it is ours");
    let name = ptsname(&ours, Vec::new()).expect("it has a name");

    // CLOEXEC keeps processes that other threads start from inheriting the terminal.
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let theirs = rustix::fs::open(name, flags, Mode::empty()).expect("it is unlocked");
    tcsetwinsize(&theirs, Winsize { ws_row: 24, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 })
        .expect("it is a terminal");
    let errors = theirs.try_clone().expect("descriptors are left");
    let mut child = command
        .stdin(Stdio::null())
        .stdout(theirs)
        .stderr(errors)
        .spawn()
        .expect("the command starts");

    // Close our copy of the command's end, so that reading stops when the command exits.
    drop(command);
    let text = all_of(ours);
    assert!(child.finish().status.success(), "{text}");
    text.lines().map(str::to_owned).collect()
}

fn all_of(terminal: OwnedFd) -> String {
    let mut file = TimeoutReader::new("the command ends", File::from(terminal));
    let mut text = Vec::new();
    let mut chunk = [0; 4096];
    while let Ok(read @ 1..) = file.read(&mut chunk) {
        text.extend_from_slice(&chunk[..read]);
    }
    String::from_utf8(text).expect("it shows text")
}

/// Removes the colour codes from a line.
pub fn without_colours(line: &str) -> String {
    let mut parts = line.split('\x1b');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |plain, part| plain + part.split_once('m').map_or("", |(_, rest)| rest))
}
