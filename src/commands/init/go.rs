//! Fits the Go files and commands to a project's module and workspace.

use std::path::Path;

use qwerq_text::shell_word;

use super::scaffold::{Template, project_name};
use super::source::Source;
use crate::commands::r#gen::go_module::{self, GoModule};

/// The module path of the client package, without the repository's part.
const RUNTIME: &str = "sdk-templates/go/runtime";

/// The oldest minor version of Go 1 that the client supports.
const GO_MINOR_MIN: u32 = 27;

pub(super) fn template(dir: &Path, package: Option<&Source>) -> Template {
    let module = GoModule::containing(dir);
    let workspace = go_module::workspace_folder(dir);
    let path = module.as_ref().map_or_else(|| new_module(dir), |module| module.import_path(dir));

    let (runtime, name) = match package {
        Some(_) => (module_in(env!("CARGO_PKG_REPOSITORY")), "qwerq "),
        None => ("{{module}}/{{prefix}}queues/qwerq".to_owned(), ""),
    };
    Template {
        lang: "go",
        out: "{{prefix}}queues",
        manifests: Vec::from_iter(module.is_none().then_some(("go.mod", template!("go/go.mod")))),
        programs: vec![
            ("cmd/{{prefix}}publisher/main.go", template!("go/publisher.go")),
            ("cmd/{{prefix}}worker/main.go", template!("go/worker.go")),
            ("cmd/{{prefix}}worker/main_test.go", template!("go/worker_test.go")),
        ],
        install: install(module.as_ref(), workspace, package),
        run: [
            "go test ./cmd/{{prefix}}worker",
            "go run ./cmd/{{prefix}}publisher",
            "go run ./cmd/{{prefix}}worker",
        ],
        values: vec![("runtime", runtime), ("runtime_name", name.to_owned()), ("module", path)],
        ..Template::default()
    }
}

/// Returns the path of a new module, which ends with the folder's name.
fn new_module(dir: &Path) -> String {
    let name = project_name(dir);
    // Go reserves major versions, `vendor`, and the device names of Windows.
    let stem = name.trim_end_matches(|it: char| it.is_ascii_digit()).to_lowercase();
    let is_reserved = ["aux", "com", "con", "lpt", "nul", "prn", "v", "vendor"].contains(&&*stem);
    format!("example.com/{name}{}", if is_reserved { "-app" } else { "" })
}

fn install(
    module: Option<&GoModule>,
    workspace: Option<&Path>,
    package: Option<&Source>,
) -> Vec<String> {
    let mut commands = Vec::new();
    let is_old = module.is_some_and(|module| module.go_minor.is_none_or(|it| it < GO_MINOR_MIN));
    if is_old {
        commands.push(format!("go mod edit -go=1.{GO_MINOR_MIN}"));
    }
    match (module, workspace) {
        (None, Some(_)) => commands.push("go work use .".to_owned()),
        // This raises the workspace's version to that of its modules.
        (Some(_), Some(_)) if is_old => commands.push("go work use".to_owned()),
        _ => {}
    }
    commands.extend(package.map(require));

    // `go mod tidy` ignores the workspace, so it fails if the module imports an unpublished sibling.
    let is_member = module.is_some() && workspace.is_some();
    commands.push(if is_member { "go get ./{{out}}/..." } else { "go mod tidy" }.to_owned());

    let (root, vendor) = match workspace {
        Some(workspace) => (Some(workspace), "go work vendor"),
        None => (module.map(|module| module.folder.as_path()), "go mod vendor"),
    };
    if root.is_some_and(|root| root.join("vendor/modules.txt").is_file()) {
        commands.push(vendor.to_owned());
    }
    commands
}

/// Returns the command that tells Go where the client module is.
fn require(source: &Source) -> String {
    let module = module_in(env!("CARGO_PKG_REPOSITORY"));
    let replacement = match source {
        Source::Folder(clone) => format!("{clone}/{RUNTIME}"),
        Source::Git { url, revision } => match url.strip_prefix("file://") {
            Some(clone) => format!("{clone}/{RUNTIME}"),
            None => format!("{}@{}", module_in(url), revision.as_deref().unwrap_or("HEAD")),
        },
    };
    if replacement.starts_with(&format!("{module}@")) {
        format!("go get {replacement}")
    } else {
        // Without a required version, `go get` would ask the module proxy for the latest one.
        let version = env!("CARGO_PKG_VERSION");
        let replacement = shell_word(&replacement);
        format!("go mod edit -require {module}@v{version} -replace {module}={replacement}")
    }
}

/// Returns the path under which Go finds the client module in the repository at `url`.
fn module_in(url: &str) -> String {
    let location = url.split_once("://").map_or(url, |(_, location)| location);
    let location = location.rsplit('@').next().unwrap_or(location).trim_end_matches(".git");
    // Go knows where a repository's name ends on GitHub. Elsewhere, `.git` marks the end.
    let suffix = if location.starts_with("github.com/") { "" } else { ".git" };
    format!("{location}{suffix}/{RUNTIME}")
}
