//! `cargo xtask image`: builds the container image from the Dockerfile without a container engine,
//! and tests it.
//!
//! By default the static binary is built here, in place of the Dockerfile's build stage. `--full`
//! runs that stage too, on a stand-in for the public Rust image. Nothing else differs from `docker
//! build`. The checks are in [`trial`], and docs/contributing/testing.md lists the stand-ins.

mod base;
mod buildah;
mod container;
mod network;
mod readme;
mod trial;

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};

use crate::step::{Outcome, Step, find, in_ci, is_installed, target_dir};
use crate::tally::Tally;
use buildah::Buildah;

/// The tools that build the image and start it as an engine would.
const TOOLS: &[&str] = &["buildah", "unshare", "nsenter", "mount", "ip", "curl"];

/// Where Debian, Fedora and macOS keep their CA certificates.
const CA_BUNDLES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// Arguments of `image`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Name of the image.
    #[arg(long, default_value = "qwer-q")]
    tag: String,
    /// Runs the build stage of the Dockerfile too.
    #[arg(long)]
    full: bool,
    /// Cargo's profile [default: `release`]. Published images use `dist`.
    #[arg(long)]
    profile: Option<String>,
    /// Uses this static binary instead of building one.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["full", "profile"])]
    binary: Option<PathBuf>,
    /// How buildah stores layers: `vfs` copies every file for each; with `--full` it is `overlay`
    /// where the system has that.
    #[arg(long)]
    storage_driver: Option<String>,
}

impl Default for Args {
    fn default() -> Args {
        Args {
            tag: "qwer-q".to_owned(),
            full: false,
            profile: None,
            binary: None,
            storage_driver: None,
        }
    }
}

/// Builds and tests the image.
///
/// # Errors
/// When a tool is missing, or the build or a check fails.
pub(crate) fn run_task(args: &Args) -> Result<()> {
    match run(args, &mut Tally::default())? {
        Outcome::Skipped => bail!("nothing was built"),
        Outcome::Passed | Outcome::Failed => Ok(()),
    }
}

/// Like [`run_task`], but counts each check as a test. A missing tool is a skip, or an error in CI.
///
/// # Errors
/// As [`run_task`].
pub(crate) fn run(args: &Args, tally: &mut Tally) -> Result<Outcome> {
    if let Some(missing) = missing(args) {
        ensure!(!in_ci(), "the image cannot be tried: {missing}");
        println!("==> image: Skipped: {missing}");
        tally.skip(missing);
        return Ok(Outcome::Skipped);
    }

    println!("==> image");
    let began = Instant::now();
    let driver = match &args.storage_driver {
        Some(driver) => driver.as_str(),
        // The toolchain alone is a gigabyte.
        None if args.full && buildah::has_overlay(&folder())? => "overlay",
        None => "vfs",
    };
    let buildah = Buildah::new(&folder(), driver);
    let tried = build_and_try(&buildah, args, tally, began);
    buildah.unmount()?;
    tried?;
    println!("<== image: Passed in {:.1} s", began.elapsed().as_secs_f64());
    Ok(Outcome::Passed)
}

fn build_and_try(buildah: &Buildah, args: &Args, tally: &mut Tally, began: Instant) -> Result<()> {
    let options = match args.full {
        true => {
            base::stand_in(buildah, &folder())?;
            let registry = cargo_home()?.join("registry");
            let profile = args
                .profile
                .iter()
                .flat_map(|profile| ["--build-arg".to_owned(), format!("PROFILE={profile}")]);
            // Layers are kept, so that a second run has the dependencies already.
            ["--layers".to_owned(), "--volume".to_owned(), mounted(&registry)]
                .into_iter()
                .chain(profile)
                .collect()
        }
        false => {
            let binary = match &args.binary {
                Some(binary) => binary.clone(),
                None => binary(args.profile.as_deref().unwrap_or("release"))?,
            };
            [
                "--build-context".to_owned(),
                format!("build={}", build_stage(&binary, &folder())?.display()),
            ]
            .to_vec()
        }
    };
    buildah.build(&args.tag, &options)?;
    println!("built {} in {:.1} s", args.tag, began.elapsed().as_secs_f64());
    trial::run(buildah, &args.tag, tally)
}

/// Where layers, contexts and volumes are.
fn folder() -> PathBuf {
    target_dir().join("image")
}

/// Returns the reason why this machine cannot build or start containers, if any.
fn missing(args: &Args) -> Option<String> {
    let tools = TOOLS.iter().chain(if args.full { ["debootstrap"].iter() } else { [].iter() });
    if let Some(tool) = tools.into_iter().find(|tool| !is_installed(tool)) {
        return Some(format!("`{tool}` is not installed"));
    }
    let is_root = fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0);
    (!is_root).then(|| "only root can start containers without an engine".to_owned())
}

/// The binary as the Dockerfile links it.
pub(crate) fn binary(profile: &str) -> Result<PathBuf> {
    let cargo = ["rustc", "--profile", profile, "--package", "qwer-q", "--bin", "qwer-q", "--"];
    let arguments =
        [cargo.as_slice(), &["-C", "target-feature=+crt-static", "-C", "strip=symbols"]].concat();
    ensure!(
        Step::cargo("static binary", &arguments).run()? == Outcome::Passed,
        "the binary cannot be linked statically"
    );
    let built = target_dir().join(if profile == "dev" { "debug" } else { profile }).join("qwer-q");
    // Keep a copy, because cargo overwrites the binary when the tests are rebuilt.
    let kept = folder().join("qwer-q");
    fs::create_dir_all(folder())?;
    fs::copy(&built, &kept).with_context(|| format!("copying {}", built.display()))?;
    Ok(kept)
}

/// Creates in `folder` the /out that the Dockerfile's stage `build` would produce.
pub(crate) fn build_stage(binary: &Path, folder: &Path) -> Result<PathBuf> {
    let context = folder.join("build");
    fs::create_dir_all(context.join("out/empty"))?;
    fs::copy(binary, context.join("out/qwer-q"))?;

    let temporary = context.join("out/root/tmp");
    fs::create_dir_all(&temporary)?;
    fs::set_permissions(temporary, fs::Permissions::from_mode(0o1777))?;

    let bundle = CA_BUNDLES.iter().find_map(|path| fs::read(path).ok());
    let bundle = bundle.context("this machine has no CA certificates; install ca-certificates")?;
    let certificates = context.join("out/root/etc/ssl/certs");
    fs::create_dir_all(&certificates)?;
    fs::write(certificates.join("ca-certificates.crt"), bundle)?;
    Ok(context)
}

/// Finds a tool of this machine, which the image's PATH does not include.
fn tool(name: &str) -> Result<PathBuf> {
    find(name).with_context(|| format!("`{name}` is not installed"))
}

fn cargo_home() -> Result<PathBuf> {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".cargo")));
    home.context("neither CARGO_HOME nor HOME is set")
}

/// Returns the `--volume` value that mounts this machine's crate registry into the image.
fn mounted(registry: &Path) -> String {
    format!("{}:{}/registry", registry.display(), base::CARGO_HOME)
}
