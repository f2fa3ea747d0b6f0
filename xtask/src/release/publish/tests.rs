//! Releases to [`Mock`] with the real cargo, npm, twine and git. The crates and packages are small
//! stand-ins, and so are docker and gh.

use std::cell::Cell;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use super::super::upload::PAUSES_MAX;
use super::mock::Mock;
use super::*;
use crate::go;
use crate::step::{in_ci, is_installed};

/// Keeps the tags that it has pushed in a file.
const DOCKER: &str = r#"#!/bin/sh
if [ "$3" = inspect ]; then exec grep -qsxF "$4" pushed; fi
while [ $# -gt 0 ]; do [ "$1" != --tag ] || echo "$2" >> pushed; shift; done
"#;

/// Keeps the page and its files in the same file.
const GH: &str = r#"#!/bin/sh
case $2 in
  view) if [ "$5" != isDraft ]; then grep -qs ^create pushed && cat pushed; elif grep -q ^edit pushed; then echo false; else echo true; fi ;;
  create | edit) shift; echo "$* in $GH_REPO" >> pushed ;;
  upload) shift 4; printf '%s\n' "$@" >> pushed ;;
esac
"#;

const REPOSITORY: &str = "Acme-Corp/QWER-Q";

const CRATES: [&str; 3] = ["first", "second", "third"];

/// A clone with its `origin`, a folder of packages, and the registries.
struct Release {
    workspace: PathBuf,
    folder: PathBuf,
    mock: Mock,
    home: tempfile::TempDir,
}

impl Release {
    /// The clone has our Go modules, and crates of which each needs the one before.
    fn new() -> Release {
        let home = tempfile::tempdir().unwrap();
        let release = Release {
            workspace: home.path().join("clone"),
            folder: home.path().join("packages"),
            mock: Mock::start(),
            home,
        };
        release.write(
            "clone/Cargo.toml",
            &format!("[workspace]\nresolver = \"3\"\nmembers = {CRATES:?}\n"),
        );
        release.write(
            "clone/.cargo/config.toml",
            &format!("registries.mock.index = \"sparse+{}/index/\"\n", release.mock.url),
        );
        release.write("clone/CHANGELOG.md", &format!("## {VERSION}\n\n- A change.\n"));
        release.write("clone/.gitignore", "target\n");
        let mut needs = String::new();
        for name in CRATES {
            let package = format!(
                "name = \"{name}\"\nversion = \"{VERSION}\"\nedition = \"2024\"\npublish = \
                 [\"mock\"]"
            );
            release.write(
                &format!("clone/{name}/Cargo.toml"),
                &format!("[package]\n{package}\n[dependencies]\n{needs}"),
            );
            release.write(&format!("clone/{name}/src/lib.rs"), "");
            needs = format!(
                "{name} = {{ path = \"../{name}\", version = \"{VERSION}\", registry = \"mock\" }}"
            );
        }

        let mut lock = crate::cargo::command();
        release
            .succeed(lock.args(["generate-lockfile", "--offline"]).current_dir(&release.workspace));
        release.shell(&format!(
            "mkdir -p packages clone/sdk-templates && cp -R '{}/sdk-templates/go' clone/sdk-templates/ && git init -q --bare origin
             cd clone && git init -q && git add . && git commit -qm Release && git remote add origin ../origin
             git push -q origin HEAD && git tag v{VERSION} && git push -q origin v{VERSION}",
            root().display()
        ));
        release
    }

    fn pack(&self) {
        self.pack_archives();
        for package in
            npm::binaries().iter().map(String::as_str).chain([npm::RUNTIME, npm::COMMAND])
        {
            self.write(
                "package/package.json",
                &format!(r#"{{ "name": "{package}", "version": "{VERSION}" }}"#),
            );
            self.shell(&format!("tar -czf packages/{} package", npm::file(package)));
        }

        for file in wheel::files().into_iter().chain([wheel::runtime_file()]) {
            let project = file.split('-').next().unwrap();
            let about = format!("{project}-{VERSION}.dist-info");
            self.write(
                &format!("{about}/METADATA"),
                &format!("Metadata-Version: 2.1\nName: {project}\nVersion: {VERSION}\n"),
            );
            self.shell(&format!("python3 -m zipfile -c packages/{file} {about}"));
        }

        self.write(
            "npmrc",
            &format!("{}/:_authToken=mock\n", self.mock.url.trim_start_matches("http:")),
        );
    }

    /// Writes the archives, and the stand-ins for the tools that publish them.
    fn pack_archives(&self) {
        self.write("archive/qwer-q", "");
        downloads().for_each(|file| drop(self.shell(&format!("tar -czf packages/{file} archive"))));
        for (name, script) in [("bin/docker", DOCKER), ("bin/gh", GH)] {
            self.write(name, script);
            fs::set_permissions(self.home.path().join(name), fs::Permissions::from_mode(0o755))
                .unwrap();
        }
    }

    /// Returns a publisher whose tools cannot see the user's settings or tokens.
    fn publisher(&self) -> Publisher<'_> {
        let url = &self.mock.url;
        let home = self.home.path().display();
        let environment = [
            ("PATH", format!("{home}/bin:{}", std::env::var("PATH").unwrap())),
            ("CARGO_HOME", format!("{home}/cargo")),
            ("CARGO_TARGET_DIR", format!("{home}/target")),
            ("CARGO_REGISTRIES_MOCK_TOKEN", "mock".to_owned()),
            ("npm_config_userconfig", format!("{home}/npmrc")),
            ("npm_config_cache", format!("{home}/npm")),
            ("npm_config_update_notifier", "false".to_owned()),
            // npm would wait and try again by itself, twice.
            ("npm_config_fetch_retries", "0".to_owned()),
            ("ACTIONS_ID_TOKEN_REQUEST_URL", String::new()),
            ("TWINE_USERNAME", "__token__".to_owned()),
            ("TWINE_PASSWORD", "mock".to_owned()),
            ("no_proxy", "127.0.0.1".to_owned()),
            ("GIT_CONFIG_GLOBAL", format!("{home}/gitconfig")),
            ("GIT_ALLOW_PROTOCOL", "file".to_owned()),
            ("GIT_AUTHOR_NAME", "A".to_owned()),
            ("GIT_COMMITTER_NAME", "A".to_owned()),
            ("EMAIL", "a@example.com".to_owned()),
        ];
        let environment = environment.map(|(name, value)| (name, value.into())).into();
        let registries = Registries {
            cargo: "mock",
            crates_index: format!("{url}/index"),
            npm: url.clone(),
            pypi: url.clone(),
            pypi_upload: format!("{url}/legacy/"),
        };
        let uploader = Uploader { dry_run: false, pause: Duration::ZERO, environment };
        Publisher {
            repository: REPOSITORY.to_owned(),
            is_prerelease: false,
            workspace: &self.workspace,
            folder: &self.folder,
            registries,
            uploader,
        }
    }

    fn publish(&self) -> Result<()> {
        for destination in Destination::value_variants() {
            self.publisher().publish(*destination)?;
        }
        Ok(())
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.home.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    #[track_caller]
    fn shell(&self, script: &str) -> String {
        self.succeed(Command::new("sh").args(["-ec", script]).current_dir(self.home.path()))
    }

    #[track_caller]
    fn succeed(&self, command: &mut Command) -> String {
        let ran = command.envs(self.publisher().uploader.environment).output().unwrap();
        assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
        String::from_utf8(ran.stdout).unwrap()
    }
}

/// Without one of the tools the test is skipped; in CI it fails.
fn are_installed(tools: &[&str]) -> bool {
    let Some(missing) = tools.iter().find(|tool| !is_installed(tool)) else { return true };
    assert!(!in_ci(), "`{missing}` is not installed");
    // The harness hides `println!`.
    std::io::Write::write_all(
        &mut std::io::stdout(),
        format!("\nSkipped: `{missing}` is not installed\n").as_bytes(),
    )
    .unwrap();
    false
}

fn workflow() -> String {
    fs::read_to_string(root().join(".github/workflows/release.yml")).unwrap()
}

/// Returns the text of one job of the workflow.
fn job(name: &str) -> String {
    let workflow = workflow();
    let (_, rest) = workflow.split_once(&format!("\n  {name}:\n")).unwrap();
    rest.split("\n\n").next().unwrap().to_owned()
}

/// Returns the destinations to which a job of the workflow publishes.
fn destinations_of(name: &str) -> Vec<Destination> {
    let job = job(name);
    let (_, rest) = job.split_once("xtask release publish --only ").unwrap();
    let names = rest.lines().next().unwrap().split(',');
    let only: Vec<_> = names.map(|name| Destination::from_str(name, false).unwrap()).collect();
    Destination::selected(&only)
}

#[test]
fn the_registries_are_optional_and_no_other_job_waits_for_them() {
    let destinations = [destinations_of("publish"), destinations_of("registries")].concat();
    assert_eq!(destinations, Destination::value_variants());

    for name in ["crates", "registries"] {
        assert!(job(name).contains("if: vars.PUBLISH_TO_REGISTRIES == 'true'"), "{name}");
    }
    assert!(job("publish").contains("needs: [test, pack]"));
    assert!(job("book").contains("needs: [publish]"));
}

#[test]
fn the_release_workflow_needs_no_stored_token() {
    assert!(!workflow().contains("secrets."));
}

#[test]
fn every_job_waits_for_the_check_of_the_tag() {
    assert!(job("tag").contains("xtask release check"));

    let workflow = workflow();
    let (_, jobs) = workflow.split_once("\njobs:\n").unwrap();
    let names = jobs.lines().filter_map(|line| line.strip_prefix("  ")?.strip_suffix(':'));
    for name in names.filter(|name| !name.starts_with(' ') && *name != "tag") {
        // Jobs cannot form a cycle, so any dependency leads to the only job that has none.
        assert!(job(name).contains("needs: ["), "{name}");
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_release_without_registry_accounts_publishes_the_image_the_page_and_then_the_go_tags() {
        if !are_installed(&["git"]) {
            return;
        }
        let release = Release::new();
        release.pack_archives();
        release
            .write("origin/hooks/post-receive", "#!/bin/sh\ncut -d' ' -f3 >> ../packages/pushed\n");
        release.shell("chmod +x origin/hooks/post-receive");

        release.publisher().release(&destinations_of("publish")).unwrap();

        assert_eq!(release.mock.state().uploads, []);
        let image = format!("ghcr.io/acme-corp/qwer-q:{VERSION}");
        let mut expected = vec![
            format!("{image}-amd64"),
            format!("{image}-arm64"),
            "ghcr.io/acme-corp/qwer-q:latest".to_owned(),
            image,
            format!(
                "create v{VERSION} --draft --title v{VERSION} --notes-file notes.md in {REPOSITORY}"
            ),
        ];
        expected.extend(downloads());
        expected.push(format!("edit v{VERSION} --draft=false in {REPOSITORY}"));
        expected
            .extend([go::RUNTIME, go::OTEL].map(|module| format!("refs/tags/{module}/v{VERSION}")));
        assert_eq!(release.shell("cat packages/pushed").lines().collect::<Vec<_>>(), expected);

        let refused = release.publisher().release(&destinations_of("registries")).unwrap_err();
        assert!(refused.to_string().contains(".whl"), "{refused}");
    }

    #[test]
    fn a_release_resumes_after_429_or_a_failure_and_publishes_nothing_twice() {
        if !are_installed(&["npm", "git", "curl", "python3", &python::twine().to_string_lossy()]) {
            return;
        }
        let release = Release::new();
        release.pack();
        let wheels: Vec<String> = wheel::files()
            .iter()
            .chain([&wheel::runtime_file()])
            .map(|file| format!("wheel {file}"))
            .collect();
        let refused = [
            ("crate second", 429),
            ("npm qwerq-cli-linux-arm64", 429),
            ("npm qwerq", 403),
            (wheels[1].as_str(), 429),
        ];
        release
            .mock
            .state()
            .refusals
            .extend(refused.map(|(what, status)| (what.to_owned(), status)));

        let stopped = format!("{:#}", release.publish().unwrap_err());
        assert!(
            stopped.contains("stopped at Npm") && stopped.contains("run it again"),
            "{stopped}"
        );
        // A registry error must not be taken to mean that the crate is unpublished.
        release.mock.state().refusals.insert("/index/fi/rs/first".to_owned(), 503);
        let stopped = format!("{:#}", release.publish().unwrap_err());
        assert!(stopped.contains("stopped at Crates") && stopped.contains("503"), "{stopped}");
        release.publish().unwrap();

        let packages = npm::binaries()
            .into_iter()
            .chain([npm::RUNTIME, npm::COMMAND].map(str::to_owned))
            .map(|name| format!("npm {name}"));
        let mut expected = Vec::new();
        for what in
            CRATES.iter().map(|name| format!("crate {name}")).chain(packages).chain(wheels.clone())
        {
            expected.extend(
                refused
                    .iter()
                    .filter(|(other, _)| *other == what)
                    .map(|(_, status)| (what.clone(), *status)),
            );
            expected.push((what, 200));
        }

        assert_eq!(release.mock.state().uploads, expected);
        let others = || release.shell("cat packages/pushed; git -C origin show-ref --tags");
        let published = others();
        let image = release.publisher().image_name();
        let tags = [
            format!("{image}:{VERSION}"),
            format!("{image}:{VERSION}-arm64"),
            format!("{}/v{VERSION}", go::OTEL),
        ];
        for name in downloads().chain(tags) {
            assert_eq!(
                published.lines().filter(|line| line.ends_with(&name)).count(),
                1,
                "{name} in {published}"
            );
        }

        release.publish().unwrap();
        assert_eq!(release.mock.state().uploads, expected);
        assert_eq!(others(), published);
    }

    #[test]
    fn a_release_shows_its_page_after_the_files_and_a_prerelease_is_not_the_latest() {
        if !are_installed(&["git", "python3"]) {
            return;
        }
        for is_prerelease in [false, true] {
            let release = Release::new();
            release.pack();
            let publisher = Publisher { is_prerelease, ..release.publisher() };
            publisher
                .publish(Destination::Image)
                .and_then(|()| publisher.publish(Destination::Page))
                .unwrap();
            let pushed = release.shell("cat packages/pushed");
            let created = pushed.lines().find(|line| line.starts_with("create")).unwrap();
            assert!(
                created.contains(" --draft ")
                    && pushed.lines().last().unwrap().contains("--draft=false"),
                "{pushed}"
            );
            assert_eq!(
                (created.contains("--prerelease"), !pushed.contains(":latest")),
                (is_prerelease, is_prerelease),
                "{pushed}"
            );
        }
    }

    #[test]
    fn a_release_gives_up_under_a_permanent_rate_limit() {
        let uploader = Uploader { pause: Duration::ZERO, ..Uploader::new(false) };
        let tries = Cell::new(0);
        let ended = uploader.retry_while_limited(|| {
            tries.set(tries.get() + 1);
            uploader.run(Command::new("sh").args(["-c", "echo 'HTTP 429' >&2; exit 1"]))
        });
        assert!(ended.unwrap_err().to_string().contains("429"));
        assert_eq!(tries.get(), PAUSES_MAX + 1);
    }

    #[test]
    fn a_release_has_tags_by_which_the_go_modules_install() {
        if !are_installed(&["go", "git"]) {
            return;
        }
        go_modules::check(root()).unwrap();
        let release = Release::new();
        let home = release.home.path().display();
        let repository = env!("CARGO_PKG_REPOSITORY");
        let ours = repository.trim_start_matches("https://");
        release.write(
            "gitconfig",
            &format!("[url \"file://{home}/origin\"]\ninsteadOf = {repository}\n"),
        );
        release.write("shop/go.mod", "module example.com/shop\n\ngo 1.27\n");
        let imports = format!(
            "import qwerq \"{ours}/{}\"\nimport qwerqotel \"{ours}/{}\"",
            go::RUNTIME,
            go::OTEL
        );
        release.write(
            "shop/main.go",
            &format!(
                "package main\n{imports}\nfunc main() {{ _ = qwerq.WithHooks(qwerqotel.Hooks()) }}\n"
            ),
        );

        // Our modules come from git, and those of others from the machine's cache if it has them. The
        // test has a cache of its own.
        let go = |script: &str| {
            release.shell(&format!(
                r#"export GOPROXY="file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY)"
               export GOMODCACHE='{home}/modules' GOPRIVATE={} GOSUMDB=off GOFLAGS='-modcacherw -buildvcs=false'
               cd shop; {script}"#,
                ours.rsplit_once('/').unwrap().0
            ))
        };
        let refused = go(&format!("! go list -m {ours}/{}@v{VERSION} 2>&1", go::OTEL));
        assert!(
            refused.contains("unknown revision"),
            "the tag of the release is not enough: {refused}"
        );

        release.publisher().publish(Destination::Go).unwrap();
        let installed = go(&format!("go get {ours}/{}@v{VERSION}; go run .; cat go.mod", go::OTEL));
        for module in [go::RUNTIME, go::OTEL] {
            assert!(installed.contains(&format!("{ours}/{module} v{VERSION}")), "{installed}");
        }

        // Users have the checksum of a version, so its tag must never move.
        release.shell("git -C clone commit -q --allow-empty -m Later");
        assert!(release.publisher().publish(Destination::Go).is_err());
        release.write(
            &format!("clone/{}/go.mod", go::OTEL),
            &format!("require {ours}/{} v0.0.1\n", go::RUNTIME),
        );
        assert!(go_modules::check(&release.workspace).is_err());
    }

    #[test]
    fn a_release_resumes_after_the_go_tags_were_pushed_by_hand() {
        if !are_installed(&["git"]) {
            return;
        }
        let release = Release::new();
        release.write("origin/hooks/pre-receive", "#!/bin/sh\nexit 1\n");
        release.shell("chmod +x origin/hooks/pre-receive");
        assert!(release.publisher().publish(Destination::Go).is_err());

        let page = fs::read_to_string(root().join("docs/contributing/releasing.md")).unwrap();
        let push = page
            .lines()
            .find(|line| line.starts_with("git push "))
            .unwrap()
            .replace("VERSION", VERSION);
        release.shell(&format!(
            "chmod -x origin/hooks/pre-receive; (cd clone; {push}); chmod +x origin/hooks/pre-receive"
        ));
        release.publisher().publish(Destination::Go).unwrap();
    }
}
