//! A container without an engine. It runs the image's command as PID 1, with the image's root, user
//! and variables, in new PID, mount and network namespaces.
//!
//! There are no resource limits, seccomp or port forwarding. Clients connect through [`Network`].

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::buildah::{Config, succeed};
use super::network::Network;
use super::tool;

/// The script that runs as root before the image's command. It sets up the loopback device, the
/// files that every engine provides, and the volume, and can make the root read-only.
///
/// Its arguments are the root, the volume, a further mount or nothing, `ro` or `rw`, and the command.
/// It starts with the image's variables, so a subshell sets its own PATH.
const SETUP: &str = r#"
root=$1 volume=$2 folder=$3 access=$4; shift 4
(
  PATH=/usr/sbin:/usr/bin:/sbin:/bin
  ip link set lo up
  mount --bind "$root" "$root"
  mkdir -p "$root/proc" "$root/dev" "$root/etc"
  mount -t proc proc "$root/proc"
  mount -t tmpfs tmpfs "$root/dev"
  for device in null zero random urandom; do
    touch "$root/dev/$device"
    mount --bind "/dev/$device" "$root/dev/$device"
  done
  echo '127.0.0.1 localhost' > "$root/etc/hosts"
  mount --bind "$volume" "$root/data"
  if [ -n "$folder" ]; then
    mkdir -p "$root${folder#*:}"
    mount --bind "${folder%%:*}" "$root${folder#*:}"
  fi
  mount -o "remount,bind,$access" "$root"
)
exec "$@"
"#;

/// The options of `docker run`. Those that are absent or empty come from the image.
#[derive(Debug, Clone, Default)]
pub(super) struct RunOptions {
    /// The folder to mount at /data.
    pub(super) volume: PathBuf,
    /// A further mount, as `FOLDER:TARGET`.
    pub(super) mount: Option<String>,
    /// Whether the root is read-only. This does not affect the mounts.
    pub(super) read_only: bool,
    /// `UID:GID`.
    pub(super) user: Option<String>,
    pub(super) workdir: Option<String>,
    /// The arguments of the entry point.
    pub(super) command: Vec<String>,
}

impl RunOptions {
    pub(super) fn new(volume: &Path) -> RunOptions {
        RunOptions { volume: volume.to_owned(), ..RunOptions::default() }
    }
}

/// The files and configuration of an image.
pub(super) struct Image {
    /// Where the files are.
    pub(super) root: PathBuf,
    /// The runtime configuration.
    pub(super) config: Config,
}

/// A running container; killed when dropped.
pub(super) struct Container<'a> {
    image: &'a Image,
    /// The process outside the namespaces. Its only child is the container's PID 1.
    unshare: Child,
    pid: String,
    options: RunOptions,
    network: Network,
}

impl Image {
    /// Creates an empty volume with the owner of the image's /data, as container engines do.
    pub(super) fn volume(&self, folder: &Path) -> Result<PathBuf> {
        if folder.exists() {
            fs::remove_dir_all(folder)?;
        }
        fs::create_dir_all(folder)?;
        let model = self.root.join("data").metadata()?;
        chown(folder, Some(model.uid()), Some(model.gid()))?;
        Ok(folder.to_owned())
    }

    /// Builds the equivalent of `docker run`.
    pub(super) fn command(&self, options: &RunOptions) -> Result<Command> {
        let mut command = self.tool("unshare")?;
        command.args(["--pid", "--mount", "--net", "--uts", "--ipc", "--fork", "--kill-child"]);
        command
            .arg(tool("sh")?)
            .args(["-euc", SETUP, "setup"])
            .arg(&self.root)
            .arg(&options.volume);
        command.arg(options.mount.as_deref().unwrap_or_default());
        command.arg(if options.read_only { "ro" } else { "rw" });

        let arguments =
            if options.command.is_empty() { &self.config.cmd } else { &options.command };
        let words = self.config.entrypoint.iter().chain(arguments);
        command.args(self.chroot(options, words.map(String::as_str))?);
        Ok(command)
    }

    /// Returns the command line that runs `words` with the container's root, user and directory.
    fn chroot<'a>(
        &self,
        options: &RunOptions,
        mut words: impl Iterator<Item = &'a str>,
    ) -> Result<Vec<OsString>> {
        let program = words.next().context("the image has no command")?;
        let path = self
            .config
            .env
            .iter()
            .find_map(|variable| variable.strip_prefix("PATH="))
            .unwrap_or_default();
        let found = path
            .split(':')
            .map(|folder| format!("{folder}/{program}"))
            .find(|file| self.root.join(&file[1..]).is_file());
        let program =
            found.with_context(|| format!("the image's PATH, {path:?}, leads to no {program}"))?;

        let user = options.user.as_ref().unwrap_or(&self.config.user);
        let (uid, gid) = user.split_once(':').context("the user is not UID:GID")?;
        let workdir = options.workdir.as_deref().unwrap_or("/");
        let mut chroot: Vec<OsString> = vec![tool("unshare")?.into()];
        chroot.extend(
            ["--setuid", uid, "--setgid", gid, "--wd", workdir, "--root"].map(OsString::from),
        );
        chroot.extend([self.root.as_os_str().to_owned(), program.into()]);
        chroot.extend(words.map(OsString::from));
        Ok(chroot)
    }

    /// A tool of this machine with the image's variables and no others.
    fn tool(&self, name: &str) -> Result<Command> {
        let mut command = Command::new(tool(name)?);
        command
            .env_clear()
            .envs(self.config.env.iter().filter_map(|variable| variable.split_once('=')))
            .stdin(Stdio::null());
        Ok(command)
    }

    /// Starts a container and waits until the broker is ready.
    pub(super) fn start(&self, options: &RunOptions, log: &Path) -> Result<Container<'_>> {
        let mut unshare =
            self.command(options)?.stdout(Stdio::piped()).stderr(File::create(log)?).spawn()?;
        let mut line = String::new();
        BufReader::new(unshare.stdout.take().expect("stdout is piped")).read_line(&mut line)?;
        if line.is_empty() {
            let status = unshare.wait()?;
            bail!("the container ended with {status}: {}", fs::read_to_string(log)?.trim());
        }

        let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", unshare.id()))?;
        let pid = children.trim().to_owned();
        ensure!(!pid.is_empty() && !pid.contains(' '), "unshare has one child, not {children:?}");
        let network = Network::connect(&pid).inspect_err(|_| drop(kill("KILL", &pid)))?;
        let container = Container { image: self, unshare, pid, options: options.clone(), network };
        ensure!(
            line.contains("is ready: broker 0.0.0.0:9876, http 0.0.0.0:9877"),
            "the container printed {line:?}"
        );
        Ok(container)
    }
}

impl Container<'_> {
    /// A command of the image in the container, as `docker exec`.
    pub(super) fn exec(&self, words: &[String]) -> Result<Command> {
        let mut command = self.image.tool("nsenter")?;
        command.args(["--target", &self.pid, "--mount", "--net", "--pid"]);
        command.args(self.image.chroot(&self.options, words.iter().map(String::as_str))?);
        Ok(command)
    }

    /// A program of this machine, which reaches the container from another network namespace.
    pub(super) fn client(&self, program: &Path, arguments: &[&str]) -> Result<Command> {
        self.network.client(program, arguments)
    }

    /// Returns the PID and the user id of the container's main process.
    pub(super) fn identity(&self) -> Result<(String, String)> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid))?;
        let field = |name: &str| {
            status
                .lines()
                .find_map(|line| line.strip_prefix(name))
                .map(str::trim)
                .unwrap_or_default()
        };
        let pid = field("NSpid:").split_whitespace().last().unwrap_or_default().to_owned();
        let uid = field("Uid:").split_whitespace().next().unwrap_or_default().to_owned();
        Ok((pid, uid))
    }

    /// Sends a signal: `TERM` like `docker stop`, or `INT` like Ctrl-C. Returns the exit status and
    /// the time that the shutdown took. Fails if it takes longer than `timeout`.
    pub(super) fn stop(
        mut self,
        signal: &str,
        timeout: Duration,
    ) -> Result<(ExitStatus, Duration)> {
        let began = Instant::now();
        kill(signal, &self.pid)?;
        loop {
            if let Some(status) = self.unshare.try_wait()? {
                return Ok((status, began.elapsed()));
            }
            ensure!(began.elapsed() < timeout, "it still runs {timeout:?} after SIG{signal}");
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

impl Drop for Container<'_> {
    fn drop(&mut self) {
        // Killing `unshare` is not enough, because a change of user cancels `--kill-child`.
        if let Ok(None) = self.unshare.try_wait() {
            let _ = kill("KILL", &self.pid);
            let _ = self.unshare.wait();
        }
    }
}

fn kill(signal: &str, pid: &str) -> Result<()> {
    succeed(Command::new("kill").args(["-s", signal, pid]))
}
