//! Test disks that are mounted in a private mount namespace: a small one that can be filled, and
//! one that simulates a power cut. They disappear with the process that holds the namespace.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::ioctl::{Setter, ioctl, opcode};

use super::broker::Broker;
use super::child::Finish;
use super::report::{print_uncaptured, skipped};
use super::tool;

/// The tools that mounting requires.
const MOUNTING: &[&str] = &["unshare", "nsenter", "mount", "umount"];

/// Size of the small disk.
const SIZE: u64 = 192 << 20;

/// Size of the disk for power cuts. Its image is a sparse file.
const CUT_SIZE: u64 = 4 << 30;

/// A mount that is visible only to the holder process and to those that enter its namespace.
struct Mount {
    /// Keeps the namespace alive until its stdin is closed.
    holder: Child,
    at: PathBuf,
}

impl Mount {
    /// Runs `mount` with the arguments `what`. Returns `None` if this user may not mount it.
    fn new(what: &[&str], at: &Path) -> Option<Mount> {
        let mut command = Command::new("unshare");
        if !is_root() {
            command.args(["--user", "--map-root-user"]);
        }
        command
            .args(["--mount", "sh", "-c", "mount \"$@\" && echo mounted && exec cat", "sh"])
            .args(what)
            .arg(at);
        let mut holder =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it is installed");
        let mut said = String::new();
        let stdout = holder.stdout.take().expect("stdout is piped");
        BufReader::new(stdout).read_line(&mut said).expect("stdout is text");
        let mount = Mount { holder, at: at.to_owned() };
        (said == "mounted\n").then_some(mount)
    }

    /// Returns a wrapper that runs a command inside the namespace.
    fn runner(&self) -> Vec<String> {
        let holder = self.holder.id().to_string();
        let mut runner = vec!["nsenter", "--target", &holder, "--mount"];
        if !is_root() {
            runner.extend(["--user", "--preserve-credentials"]);
        }
        runner.into_iter().map(str::to_owned).collect()
    }

    /// Returns the path of the disk from outside the namespace. It contains a /proc link that can
    /// be followed but must not be canonicalised.
    fn path_outside(&self) -> PathBuf {
        let path = self.at.strip_prefix("/").expect("a temporary directory has a whole path");
        PathBuf::from(format!("/proc/{}/root", self.holder.id())).join(path)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}

fn is_root() -> bool {
    rustix::process::getuid().is_root()
}

/// A small disk in memory; unmounted when dropped.
pub struct SmallDisk {
    mount: Mount,
    _directory: tempfile::TempDir,
}

impl SmallDisk {
    /// Mounts the disk. If this user may not, reports the test as skipped and returns `None`.
    pub fn mount() -> Option<SmallDisk> {
        SmallDisk::of_size(SIZE)
    }

    /// Like [`SmallDisk::mount`], with this size in bytes.
    pub fn of_size(bytes: u64) -> Option<SmallDisk> {
        if !tool::are_installed(MOUNTING) {
            return None;
        }
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mount = Mount::new(
            &["-t", "tmpfs", "-o", &format!("size={bytes}"), "qwer-q-test"],
            directory.path(),
        );
        if mount.is_none() {
            skipped("this user cannot mount a disk of its own");
        }
        Some(SmallDisk { mount: mount?, _directory: directory })
    }

    /// A broker whose data directory is on the disk.
    pub fn broker(&self) -> Broker {
        Broker::start_via(self.mount.runner(), self.data())
    }

    /// Builds a command that runs inside the disk's namespace.
    pub fn command(&self, program: &str) -> Command {
        let runner = self.mount.runner();
        let mut command = Command::new(&runner[0]);
        command.args(&runner[1..]).arg(program);
        command
    }

    /// The data directory, as seen from inside the namespace.
    pub fn data(&self) -> PathBuf {
        self.mount.at.join("data")
    }

    /// The data directory, as seen by the test process.
    pub fn data_outside(&self) -> PathBuf {
        self.mount.path_outside().join("data")
    }

    /// Fills the disk with a ballast file, leaving `left` bytes free.
    pub fn fill_leaving(&self, left: u64) {
        let disk = rustix::fs::statvfs(self.mount.path_outside()).expect("the disk is there");
        let taken = (disk.f_bavail * disk.f_frsize).checked_sub(left).expect("more is free");
        let ballast =
            File::create(self.mount.path_outside().join("ballast")).expect("the disk takes a file");
        rustix::fs::fallocate(&ballast, rustix::fs::FallocateFlags::empty(), 0, taken)
            .expect("so much is free");
    }

    /// Deletes the ballast file of [`SmallDisk::fill_leaving`].
    pub fn empty(&self) {
        fs::remove_file(self.mount.path_outside().join("ballast")).expect("the disk was filled");
    }
}

/// An ext4 file system in an image file, which can simulate a power cut.
pub struct CutDisk {
    image: PathBuf,
    mount: Mount,
}

impl CutDisk {
    /// Creates the image in `folder`. Mounting it requires root and loop devices, which most
    /// containers lack, including those of CI. Without them, reports the test as skipped and
    /// returns `None`. That passes even in CI, so the table of promises must not name the test.
    pub fn make(folder: &Path) -> Option<CutDisk> {
        if !tool::are_installed(MOUNTING) || !tool::are_installed(&["mkfs.ext4"]) {
            return None;
        }
        let image = folder.join("disk");
        let at = folder.join("mounted");
        File::create(&image)
            .and_then(|file| file.set_len(CUT_SIZE))
            .expect("a temporary directory");
        fs::create_dir(&at).expect("a temporary directory");
        let made = Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&image).finish();
        assert!(made.status.success(), "{made:?}");

        let mount = CutDisk::mounted(&image, &at);
        if mount.is_none() {
            print_uncaptured("Skipped: this user cannot mount an ext4 file system in a file");
        }
        Some(CutDisk { image, mount: mount? })
    }

    fn mounted(image: &Path, at: &Path) -> Option<Mount> {
        Mount::new(&["-t", "ext4", "-o", "loop", &image.display().to_string()], at)
    }

    /// Starts a broker on this disk, wrapped in `runner`.
    pub fn broker(&self, runner: Vec<String>) -> Broker {
        Broker::start_via(
            self.mount.runner().into_iter().chain(runner).collect(),
            self.mount.at.join("data"),
        )
    }

    /// Shuts the file system down, discarding everything that was not synced.
    #[expect(unsafe_code, reason = "rustix has no function for this call")]
    pub fn cut(&self) {
        /// `EXT4_IOC_SHUTDOWN`, and the flag that also skips flushing the file system's own
        /// journal.
        const SHUTDOWN: rustix::ioctl::Opcode = opcode::read::<u32>(b'X', 125);
        const WITHOUT_FLUSH: u32 = 2;
        let root = File::open(self.mount.path_outside()).expect("the disk is there");
        // SAFETY: the call reads a number of 32 bits, and the file system is the test's own.
        let done = unsafe { ioctl(&root, Setter::<SHUTDOWN, u32>::new(WITHOUT_FLUSH)) };
        done.expect("ext4 can be shut down");
    }

    /// Remounts the disk after a cut. No process may still be using it.
    pub fn mount_again(&mut self) {
        let runner = self.mount.runner();
        let unmounted =
            Command::new(&runner[0]).args(&runner[1..]).arg("umount").arg(&self.mount.at).finish();
        assert!(unmounted.status.success(), "{unmounted:?}");
        self.mount =
            CutDisk::mounted(&self.image, &self.mount.at).expect("it could be mounted before");
    }
}
