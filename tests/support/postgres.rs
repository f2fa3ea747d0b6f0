//! A real PostgreSQL server with the outbox tables, and PgBouncer in front of it. `.ci/run`
//! installs both from Debian.
//!
//! Neither runs as root, so a test that runs as root starts them as `nobody`.

use std::fs::{self, File, Permissions};
use std::hash::{BuildHasher, RandomState};
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Signal, geteuid};
use tempfile::TempDir;

use super::broker::binary;
use super::child::Finish;
use super::cli::stdout;
use super::patience::until;
use super::report::skipped;
use super::signal::signal;

/// The user `nobody`, and its group.
const NOBODY: u32 = 65534;

/// The password of the superuser `shop`, who owns the database `shop`.
pub const PASSWORD: &str = "pw-Zq81x7";

/// A server with a database of its own.
pub struct Postgres {
    programs: PathBuf,
    folder: Folder,
    port: u16,
    settings: Vec<String>,
    child: Option<Child>,
}

impl Postgres {
    /// Starts a server with the outbox tables. Skips the test if PostgreSQL is missing.
    pub fn start() -> Option<Postgres> {
        let postgres = Postgres::empty()?;
        let tables = Command::new(binary()).args(["outbox", "sql"]).finish();
        postgres.sql(&stdout(&tables));
        Some(postgres)
    }

    /// Returns whether PostgreSQL is installed. If not, reports the test as skipped.
    pub fn is_installed() -> bool {
        program("initdb").is_some()
    }

    /// Starts a server without tables.
    pub fn empty() -> Option<Postgres> {
        let programs = program("initdb")?.parent().expect("a program is in a folder").to_owned();
        let folder = Folder::new();
        let mut initdb = folder.command(&programs.join("initdb"));
        initdb.args([
            "--no-sync",
            "--locale=C",
            "--encoding=UTF8",
            "--username=shop",
            "--auth-local=trust",
            "--auth-host=scram-sha-256",
        ]);
        let made = initdb
            .arg("--pwfile")
            .arg(folder.write("password", PASSWORD))
            .arg(folder.path("data"))
            .finish();
        assert!(made.status.success(), "initdb: {}", String::from_utf8_lossy(&made.stderr));

        // No test cuts the power, so fsync is not needed.
        let mut postgres = Postgres {
            programs,
            folder,
            port: free_port(),
            settings: vec!["fsync=off".to_owned()],
            child: None,
        };
        postgres.launch();
        let created = postgres
            .client("psql")
            .args(["-X", "-d", "postgres", "-c", "create database shop"])
            .finish();
        assert!(created.status.success(), "{}", String::from_utf8_lossy(&created.stderr));
        Some(postgres)
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// The URL of the database, with the password.
    pub fn url(&self) -> String {
        url_at(self.port)
    }

    /// The folder of its Unix socket.
    pub fn socket_folder(&self) -> &Path {
        self.folder.0.path()
    }

    /// Builds a command for a PostgreSQL client program, such as `pg_dump`, that connects to this
    /// database.
    pub fn client(&self, name: &str) -> Command {
        let mut client = Command::new(self.programs.join(name));
        client
            .env("PGHOST", self.socket_folder())
            .env("PGPORT", self.port.to_string())
            .env("PGUSER", "shop")
            .env("PGDATABASE", "shop");
        client
    }

    /// Runs statements in one transaction. The result has a line for each row, with `|` between the
    /// columns.
    #[track_caller]
    pub fn sql(&self, statements: &str) -> String {
        let output =
            self.client("psql").args(["-XqAt", "-v", "ON_ERROR_STOP=1", "-c", statements]).finish();
        assert!(
            output.status.success(),
            "{statements}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
    }

    /// Counts the rows of a table. `table` may end with a `where` clause.
    #[track_caller]
    pub fn count(&self, table: &str) -> u64 {
        self.sql(&format!("select count(*) from {table}")).parse().expect("a number")
    }

    /// Writes a file that only the server may read.
    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        self.folder.write(name, text)
    }

    /// Stops the server as a crash would, losing unwritten data.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            signal(&child, Signal::QUIT);
            child.wait().expect("the process was ours");
        }
    }

    /// Kills the server if it runs, and restarts it on the same port with extra settings, such as
    /// `ssl=on`.
    pub fn restart(&mut self, settings: &[&str]) {
        self.kill();
        self.settings.extend(settings.iter().map(|setting| (*setting).to_owned()));
        self.launch();
    }

    fn launch(&mut self) {
        let mut server = self.folder.command(&self.programs.join("postgres"));
        server.arg("-D").arg(self.folder.path("data")).arg("-k").arg(self.socket_folder());
        server
            .args(["-h", "127.0.0.1", "-p", &self.port.to_string()])
            .args(self.settings.iter().flat_map(|setting| ["-c", setting]));
        self.child = Some(self.folder.serve(server, "database system is ready to accept"));
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.kill();
    }
}

/// PgBouncer in transaction mode. It alternates between two server connections, so no session state
/// survives.
pub struct PgBouncer {
    _folder: Folder,
    port: u16,
    child: Child,
}

impl PgBouncer {
    /// Starts PgBouncer in front of `postgres`. Skips the test if it is missing.
    pub fn before(postgres: &Postgres) -> Option<PgBouncer> {
        let program = program("pgbouncer")?;
        let folder = Folder::new();
        let port = free_port();
        let users = folder.write("users", &format!("\"shop\" \"{PASSWORD}\"\n"));
        let settings = format!(
            "[databases]\nshop = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
             listen_port = {port}\nunix_socket_dir =\nauth_type = scram-sha-256\nauth_file = {}\n\
             pool_mode = transaction\ndefault_pool_size = 2\nmin_pool_size = 2\n\
             server_round_robin = 1\nserver_reset_query = discard all\nserver_reset_query_always \
             = 1\nserver_login_retry = 1\n",
            postgres.port,
            users.display()
        );
        let mut server = folder.command(&program);
        server.arg(folder.write("pgbouncer.ini", &settings));
        let child = folder.serve(server, "process up");
        Some(PgBouncer { _folder: folder, port, child })
    }

    /// The URL of the database through PgBouncer.
    pub fn url(&self) -> String {
        url_at(self.port)
    }
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the URL of the database at a local port.
pub fn url_at(port: u16) -> String {
    format!("postgres://shop:{PASSWORD}@127.0.0.1:{port}/shop")
}

/// A folder that belongs to the user who runs the server.
struct Folder(TempDir);

impl Folder {
    fn new() -> Folder {
        let folder = tempfile::tempdir().expect("a temporary directory");
        hand_over(folder.path());
        Folder(folder)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.path(name);
        fs::write(&path, text)
            .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o600)))
            .expect("a file");
        hand_over(&path);
        path
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.0.path());
        if geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }

    /// Starts a server, and waits until its log contains `ready`.
    fn serve(&self, mut server: Command, ready: &str) -> Child {
        let log = self.path("log");
        server
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&log).expect("a file"));
        let mut child = server.spawn().unwrap_or_else(|error| panic!("{server:?}: {error}"));
        until("the server is ready", || {
            let has_ended = child.try_wait().expect("the process is ours").is_some();
            let said = fs::read_to_string(&log).unwrap_or_default();
            assert!(!has_ended, "{server:?} has ended: {said}");
            said.contains(ready)
        });
        child
    }
}

fn hand_over(path: &Path) {
    if geteuid().is_root() {
        chown(path, Some(NOBODY), Some(NOBODY)).expect("root may give files away");
    }
}

/// Finds a program on the PATH or in Debian's locations. Skips the test if it is missing.
fn program(name: &str) -> Option<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten()
        .flatten()
        .map(|version| version.path().join("bin"));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut folders =
        std::env::split_paths(&path).chain(versions).chain([PathBuf::from("/usr/sbin")]);
    let found = folders.find_map(|folder| folder.join(name).canonicalize().ok());
    if found.is_none() {
        skipped(&format!("`{name}` is not installed"));
    }
    found
}

/// Returns a free port below the ephemeral range, so that it stays free while its server restarts.
fn free_port() -> u16 {
    let mut ports = (0..).map(|attempt: u32| {
        12_000 + u16::try_from(RandomState::new().hash_one(attempt) % 8_000).expect("below 8,000")
    });
    ports
        .find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok())
        .expect("the attempts do not end")
}
