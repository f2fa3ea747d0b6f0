//! Runs the steps of action.yml as a GitHub runner does. The release downloads, the cache and
//! `cargo` are mocks.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use sha2::{Digest, Sha256};
use yaml_rust2::{Yaml, YamlLoader};

use crate::support::child::Finish;
use crate::support::cli::{contains_all, stderr, stdout};
use crate::support::project::Project;
use crate::support::{root, tool};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Installs a program that prints `built`, and counts its own runs.
const CARGO: &str = r#"#!/bin/sh
echo run >> "$0.log"
while [ "$1" != --root ]; do shift; done
printf '#!/bin/sh\necho built\n' > "$2/bin/qwer-q"
chmod +x "$2/bin/qwer-q"
"#;

/// A runner, with a checkout of the action in `action/` and a server for `releases/`.
struct Runner {
    files: Project,
    releases: String,
}

impl Runner {
    /// Returns `None` if a tool is missing.
    fn new() -> Option<Runner> {
        if !tool::are_installed(&["bash", "curl", "tar"]) {
            return None;
        }
        let files = Project::empty();
        fs::create_dir_all(files.path("action/.ci")).expect("the folder can be made");
        for name in ["action.yml", ".ci/setup", "Cargo.toml"] {
            fs::copy(root().join(name), files.path("action").join(name)).expect("it exists");
        }
        write_program(&files, "tools/cargo", CARGO);
        let releases = serve(files.path("releases"));
        Some(Runner { files, releases })
    }

    /// Publishes an archive and its checksum in the layout of `cargo xtask release`. Returns the
    /// archive's path.
    fn publish(&self, version: &str, target: &str) -> String {
        let name = format!("qwer-q-{version}-{target}");
        let program = format!("#!/bin/sh\necho {version} {target}\n");
        write_program(&self.files, &format!("releases/v{version}/{name}/qwer-q"), &program);

        let mut tar = Command::new("tar");
        tar.args(["-czf", &format!("{name}.tar.gz"), &name]);
        let packed = tar.current_dir(self.files.path(&format!("releases/v{version}"))).finish();
        assert!(packed.status.success(), "{packed:?}");

        let archive = format!("releases/v{version}/{name}.tar.gz");
        let bytes = fs::read(self.files.path(&archive)).expect("it was packed");
        let line = format!("{}  {name}.tar.gz\n", hex::encode(Sha256::digest(bytes)));
        self.files.write(&format!("{archive}.sha256"), &line);
        archive
    }

    /// Runs the action in a fresh job, and then the installed program. Returns the program's
    /// output, or that of the step that failed.
    fn job(&self, platform: [&str; 2], version: &str) -> Result<String, String> {
        let temp = tempfile::tempdir().expect("a temporary directory");
        let mut context = BTreeMap::from([
            ("inputs.version".to_owned(), version.to_owned()),
            ("inputs.releases".to_owned(), self.releases.clone()),
        ]);

        let action = YamlLoader::load_from_str(&self.files.read("action/action.yml"));
        let action = action.expect("it is valid YAML");
        for step in action[0]["runs"]["steps"].as_vec().expect("it has steps") {
            if !step["if"].as_str().is_none_or(|condition| holds(condition, &context)) {
                continue;
            }
            let outputs = match step["uses"].as_str() {
                Some(_) => self.cache(step, &context),
                None => self.shell(step, &context, platform, temp.path())?,
            };
            let id = step["id"].as_str().unwrap_or_default();
            for (name, value) in outputs.lines().filter_map(|line| line.split_once('=')) {
                context.insert(format!("steps.{id}.outputs.{name}"), value.to_owned());
            }
        }

        let added = fs::read_to_string(temp.path().join("path")).expect("the action extends PATH");
        Ok(stdout(&Command::new(Path::new(added.trim()).join("qwer-q")).finish()))
    }

    /// Runs a `run` step, and returns the lines that it wrote to `GITHUB_OUTPUT`.
    fn shell(
        &self,
        step: &Yaml,
        context: &BTreeMap<String, String>,
        [os, arch]: [&str; 2],
        temp: &Path,
    ) -> Result<String, String> {
        let outputs = temp.join("outputs");
        fs::write(&outputs, "").expect("the file can be written");
        let path = std::env::var("PATH").unwrap_or_default();

        let mut bash = Command::new("bash");
        bash.args(["-e", "-c", step["run"].as_str().expect("it is a script")])
            .env("PATH", format!("{}:{path}", self.files.path("tools").display()))
            .env("no_proxy", "127.0.0.1")
            .env("GITHUB_ACTION_PATH", self.files.path("action"))
            .env("GITHUB_OUTPUT", &outputs)
            .env("GITHUB_PATH", temp.join("path"))
            .env("RUNNER_TEMP", temp)
            .envs([("RUNNER_OS", os), ("RUNNER_ARCH", arch)]);
        for (name, value) in step["env"].as_hash().into_iter().flatten() {
            bash.env(name.as_str().expect("it is a name"), expand(value, context));
        }

        let ran = bash.finish();
        if !ran.status.success() {
            return Err(stdout(&ran) + &stderr(&ran));
        }
        Ok(fs::read_to_string(outputs).expect("it was created"))
    }

    /// Runs a step of `actions/cache`, and returns its outputs.
    fn cache(&self, step: &Yaml, context: &BTreeMap<String, String>) -> String {
        let program = Path::new(&expand(&step["with"]["path"], context)).join("bin/qwer-q");
        let entry = self.files.path(&expand(&step["with"]["key"], context));
        if step["uses"].as_str().is_some_and(|name| name.starts_with("actions/cache/save@")) {
            fs::copy(program, entry).expect("the program was built");
            return String::new();
        }
        format!("cache-hit={}", fs::copy(entry, program).is_ok())
    }

    fn builds(&self) -> usize {
        fs::read_to_string(self.files.path("tools/cargo.log")).unwrap_or_default().lines().count()
    }
}

/// Evaluates a condition of the form `A != 'true' && B != 'true'`.
fn holds(condition: &str, context: &BTreeMap<String, String>) -> bool {
    condition.split(" && ").all(|term| {
        let name = term.strip_suffix(" != 'true'").expect("the mock knows this operator");
        context.get(name).is_none_or(|value| value != "true")
    })
}

/// Evaluates a value of the form `${{ NAME }}`.
fn expand(value: &Yaml, context: &BTreeMap<String, String>) -> String {
    let name = value.as_str().expect("it is text").trim_matches(['$', '{', '}', ' ']);
    context[name].clone()
}

fn write_program(files: &Project, name: &str, text: &str) {
    files.write(name, text);
    fs::set_permissions(files.path(name), fs::Permissions::from_mode(0o755)).expect("it exists");
}

/// Serves a folder on loopback, and returns its URL. Like GitHub, it redirects each download. A
/// path that is a folder gets the status 403.
fn serve(folder: PathBuf) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let path = request[0].split(' ').nth(1).expect("a request has a path");

            let (status, body) = match path.strip_prefix("/assets/").map(|it| folder.join(it)) {
                None => (format!("302 Found\r\nLocation: /assets{path}"), Vec::new()),
                Some(file) if file.is_dir() => ("403 Forbidden".to_owned(), Vec::new()),
                Some(file) => match fs::read(file) {
                    Ok(bytes) => ("200 OK".to_owned(), bytes),
                    Err(_) => ("404 Not Found".to_owned(), Vec::new()),
                },
            };
            let length = body.len();
            let head = format!(
                "HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n"
            );
            stream.write_all(&[head.as_bytes(), &body].concat()).expect("curl reads the response");
        }
    });
    url
}

const LINUX: [&str; 2] = ["Linux", "X64"];

#[test]
fn a_release_is_downloaded_for_each_platform() {
    let Some(runner) = Runner::new() else { return };
    for (platform, target) in [
        (LINUX, "x86_64-unknown-linux-gnu"),
        (["Linux", "ARM64"], "aarch64-unknown-linux-gnu"),
        (["macOS", "X64"], "x86_64-apple-darwin"),
        (["macOS", "ARM64"], "aarch64-apple-darwin"),
    ] {
        runner.publish(VERSION, target);
        assert_eq!(runner.job(platform, ""), Ok(format!("{VERSION} {target}\n")));
    }

    runner.publish("9.0.0", "x86_64-unknown-linux-gnu");
    assert_eq!(runner.job(LINUX, "v9.0.0").as_deref(), Ok("9.0.0 x86_64-unknown-linux-gnu\n"));
    assert_eq!(runner.builds(), 0);
}

#[test]
fn without_a_release_each_state_of_the_sources_is_built_once() {
    let Some(runner) = Runner::new() else { return };
    for _ in 0..2 {
        assert_eq!(runner.job(LINUX, "").as_deref(), Ok("built\n"));
        assert_eq!(runner.builds(), 1);
    }

    runner.files.write("action/src/main.rs", "fn main() {}");
    assert_eq!(runner.job(LINUX, "").as_deref(), Ok("built\n"));
    assert_eq!(runner.builds(), 2);
}

#[test]
fn a_bad_download_or_input_fails_and_builds_nothing() {
    let Some(runner) = Runner::new() else { return };
    let fails = |platform, version, part| {
        contains_all(&runner.job(platform, version).expect_err(part), &["::error::", part]);
    };
    fails(["Windows", "X64"], "", "does not run on Windows");
    fails(LINUX, "latest", "must be a whole version number");
    fails(LINUX, "9.0.0", "9.0.0 has no release");

    let archive = runner.publish(VERSION, "x86_64-unknown-linux-gnu");
    runner.files.write(&archive, "truncated");
    fails(LINUX, "", "does not match its checksum");

    fs::remove_file(runner.files.path(&format!("{archive}.sha256"))).expect("it was published");
    fails(LINUX, "", ".sha256: HTTP status 404");

    fs::remove_file(runner.files.path(&archive)).expect("it was published");
    fs::create_dir(runner.files.path(&archive)).expect("the folder can be made");
    fails(LINUX, "", "HTTP status 403");
    assert_eq!(runner.builds(), 0);
}
