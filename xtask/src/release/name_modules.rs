//! Checks that the static binary loads none of the host's NSS modules (`src/name_lookup.rs`).
//!
//! The binary runs in a mount namespace whose `/etc/nsswitch.conf` names a module that exits the
//! process when it is loaded.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Result, ensure};

/// Only the namespace's `/etc/hosts` has this name.
const HOST: &str = "broker.qwerq.test";

const MODULE: &str =
    "#include <unistd.h>\n__attribute__((constructor)) static void loaded(void) { _exit(86); }\n";

const ENTER: &str = r#"mount --bind hosts /etc/hosts && mount --bind nsswitch.conf /etc/nsswitch.conf && LD_LIBRARY_PATH=$PWD exec "$@""#;

/// Whether this user may make a mount namespace.
pub(super) fn can_be_tried() -> bool {
    unshare().arg("true").output().is_ok_and(|ran| ran.status.success())
}

/// Makes the binary resolve a host name. `folder` must be empty.
pub(super) fn are_not_loaded(binary: &Path, folder: &Path) -> Result<()> {
    fs::write(folder.join("module.c"), MODULE)?;
    fs::write(folder.join("hosts"), format!("127.0.0.1 {HOST}\n"))?;
    fs::write(folder.join("nsswitch.conf"), "hosts: fatal files\n")?;
    let compiled = Command::new("cc")
        .args(["-shared", "-fPIC", "-o", "libnss_fatal.so.2", "module.c"])
        .current_dir(folder)
        .status()?;
    ensure!(compiled.success(), "the module cannot be compiled");
    let run = |words: &[&str], address: &str| -> Result<Output> {
        Ok(unshare()
            .args(["sh", "-c", ENTER, "sh"])
            .args(words)
            .env("QWERQ_HEALTH_ADDRESS", address)
            .current_dir(folder)
            .output()?)
    };
    let control = run(&["getent", "hosts", HOST], "")?;
    ensure!(
        control.status.code() == Some(86),
        "other programs do not load the module either: {control:?}"
    );

    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = format!("{HOST}:{}", listener.local_addr()?.port());
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept()?;
        BufReader::new(&stream)
            .lines()
            .map_while(Result::ok)
            .take_while(|line| !line.is_empty())
            .for_each(drop);
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\nConnection: close\r\n\r\nready")
    });
    let asked = run(&[&binary.canonicalize()?.to_string_lossy(), "health"], &address)?;
    ensure!(
        asked.status.success(),
        "the binary has not reached {address}; exit code 86 means that it has loaded the module: \
         {asked:?}"
    );
    Ok(())
}

fn unshare() -> Command {
    use std::os::unix::fs::MetadataExt;
    let is_root = fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0);
    let mut unshare = Command::new("unshare");
    unshare.arg("--mount").args((!is_root).then_some("--map-root-user"));
    unshare
}
