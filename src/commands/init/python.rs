//! Fits the Python files to a project's packaging and package manager.

use std::path::Path;

use qwerq_text::shell_word;
use serde_json::Value;

use super::scaffold::{Edit, Template, client_name, entries, owned, package_manager, read_toml};
use super::source::Source;

/// The package's folder in the repository.
const RUNTIME: &str = "sdk-templates/python/runtime";

const PROTOBUF: &str = "protobuf>=6.30";

/// Top-level folders that are not distributed, even if they are packages.
const UNPACKAGED: [&str; 7] =
    ["benchmarks", "docs", "examples", "scripts", "test", "tests", "tools"];

pub(super) fn template(dir: &Path, is_new: bool, package: Option<&Source>) -> Template {
    let mut template = Template {
        lang: "python",
        out: "{{folder}}{{prefix}}queues",
        programs: vec![
            ("{{folder}}{{prefix}}publisher.py", template!("python/publisher.py")),
            ("{{folder}}{{prefix}}worker.py", template!("python/worker.py")),
            ("test_{{prefix}}worker.py", template!("python/test_worker.py")),
        ],
        // pytest refuses two test modules of the same name.
        clashes: &["tests/test_worker.py", "test/test_worker.py"],
        run: [
            "{{python}} -m unittest test_{{prefix}}worker",
            "{{python}} {{prefix}}publisher.py",
            "{{python}} {{prefix}}worker.py",
        ],
        ..Template::default()
    };
    let pyproject = read_toml(&dir.join("pyproject.toml"));
    let mut requirements = vec![PROTOBUF.to_owned()];
    requirements.extend(package.map(requirement));
    let mut python = install(&mut template, dir, is_new, &pyproject, &requirements);

    // The project's own package is already built and installed, whatever the build backend is.
    // Another top-level folder would be left out, or stop setuptools' automatic discovery.
    let (folder, module) = match own_package(dir, &pyproject) {
        Some((root, name)) => {
            template.proto = Some("{{folder}}{{prefix}}proto");
            template.run[1] = "{{python}} -m {{module}}{{prefix}}publisher";
            template.run[2] = "{{python}} -m {{module}}{{prefix}}worker";
            template.edits.extend(unlisted_subpackages(&pyproject, root, &name));
            if !root.is_empty() && python == "python3" {
                python = "PYTHONPATH=src python3";
            }
            (format!("{root}{name}/"), format!("{name}."))
        }
        None => {
            template.edits.extend(ambiguous_discovery(dir, &pyproject));
            (String::new(), String::new())
        }
    };

    let runtime = if package.is_some() { "qwerq" } else { "{{module}}{{prefix}}queues.qwerq" };
    template.values = vec![
        ("runtime", runtime.to_owned()),
        ("folder", folder),
        ("module", module),
        ("python", python.to_owned()),
        ("requirements", requirements.join("\n")),
    ];
    if let Some(name) = pyproject["project"]["name"].as_str() {
        template.values.push(("client", client_name(name)));
    }
    template
}

/// Adds the manifests and commands that install `requirements`. Returns the command of Python.
fn install(
    template: &mut Template,
    dir: &Path,
    is_new: bool,
    pyproject: &Value,
    requirements: &[String],
) -> &'static str {
    let is_uv_root =
        |it: &Path| read_toml(&it.join("pyproject.toml"))["tool"]["uv"]["workspace"].is_object();
    let uses_uv = dir.ancestors().any(is_uv_root)
        || pyproject["tool"]["uv"].is_object()
        || pyproject["build-system"]["build-backend"] == "uv_build";
    let managers = [("uv.lock", "uv"), ("poetry.lock", "poetry")];
    let manager = if uses_uv { Some("uv") } else { package_manager(dir, &managers) };

    if is_new {
        // uv refuses a workspace in which `members` matches a folder without pyproject.toml.
        let manifest = match uses_uv {
            true => ("pyproject.toml", template!("python/pyproject.toml")),
            false => ("requirements.txt", "{{requirements}}\n"),
        };
        template.manifests = vec![manifest, (".gitignore", "/.venv/\n__pycache__/\n")];
        if !uses_uv {
            template.install =
                owned(&["python3 -m venv .venv", ".venv/bin/pip install -r requirements.txt"]);
            return ".venv/bin/python";
        }
    }

    let is_project = pyproject["project"].is_object();
    let (add, python) = match manager {
        Some("uv") if is_uv_root(dir) && !is_project => ("uv add --dev", "uv run python"),
        Some("uv") => ("uv add", "uv run python"),
        Some(_) => ("poetry add", "poetry run python"),
        None => ("python3 -m pip install", "python3"),
    };
    let words: Vec<String> = requirements.iter().map(|it| shell_word(it)).collect();
    template.install = vec![format!("{add} {}", words.join(" "))];
    // pip-tools generates requirements.txt from requirements.in.
    let lists = ["requirements.in", "requirements.txt", "requirements/base.txt"];
    if manager.is_none()
        && let Some(file) = lists.iter().find(|file| dir.join(file).is_file())
    {
        template.edits.push(Edit {
            instruction: format!("pip does not record what it installs. Add this to {file}:"),
            lines: requirements.to_vec(),
        });
    }

    let specifiers = pyproject["project"]["requires-python"].as_str().unwrap_or_default();
    if oldest_minor_version(specifiers).is_some_and(|minor| minor < 15) {
        template.edits.push(Edit::new(
            "The client needs Python 3.15. Set this in pyproject.toml:",
            &[r#"requires-python = ">=3.15""#],
        ));
    }
    python
}

/// Returns the oldest minor version of Python 3 that `requires-python` allows, if it has a lower
/// bound.
fn oldest_minor_version(specifiers: &str) -> Option<u32> {
    specifiers.split(',').find_map(|specifier| {
        let version = [">=", "~=", "==", ">"]
            .into_iter()
            .find_map(|operator| specifier.trim().strip_prefix(operator))?;
        version.trim().strip_prefix("3.")?.split('.').next()?.parse().ok()
    })
}

/// Returns the argument with which pip, uv and Poetry install the client package.
fn requirement(source: &Source) -> String {
    match source {
        Source::Folder(clone) => format!("{clone}/{RUNTIME}"),
        Source::Git { url, revision } => {
            let revision = revision.as_ref().map(|it| format!("@{it}")).unwrap_or_default();
            format!("git+{url}{revision}#subdirectory={RUNTIME}")
        }
    }
}

/// Returns the folder, `src/` or none, and the name of the package that the project distributes.
fn own_package(dir: &Path, pyproject: &Value) -> Option<(&'static str, String)> {
    let names = [&pyproject["project"]["name"], &pyproject["tool"]["poetry"]["name"]];
    let name = names.into_iter().find_map(Value::as_str);
    if name.is_none() && !pyproject["build-system"].is_object() && !dir.join("setup.py").is_file() {
        return None;
    }

    let name = name.unwrap_or_default().to_lowercase().replace(['-', '.'], "_");
    ["src/", ""].into_iter().find_map(|root| {
        let folder = dir.join(root);
        if is_identifier(&name) && folder.join(&name).is_dir() {
            return Some((root, name.clone()));
        }
        let [only] = <[String; 1]>::try_from(packages(&folder)).ok()?;
        Some((root, only))
    })
}

fn packages(folder: &Path) -> Vec<String> {
    let mut names = entries(folder);
    names.retain(|name| is_identifier(name) && !UNPACKAGED.contains(&name.as_str()));
    names.retain(|name| folder.join(name).join("__init__.py").is_file());
    names
}

fn is_identifier(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|next| next.is_ascii_alphanumeric() || next == '_')
}

/// Returns an edit if setuptools has a fixed list of packages, which lacks the generated ones.
fn unlisted_subpackages(pyproject: &Value, root: &str, name: &str) -> Option<Edit> {
    let listed = pyproject["tool"]["setuptools"]["packages"].as_array()?;
    let mut patterns: Vec<String> = listed.iter().map(Value::to_string).collect();
    patterns.push(["\"", name, ".{{prefix}}queues*\""].concat());
    let folder = if root.is_empty() { "." } else { "src" };
    Some(Edit::new(
        "setuptools would leave the client out of your package. Replace `packages` in \
         pyproject.toml:",
        &[&format!(
            "packages.find = {{ where = [\"{folder}\"], include = [{}] }}",
            patterns.join(", ")
        )],
    ))
}

/// Returns an edit if setuptools has to guess what to build from the top-level modules. With the
/// new folders beside them, it refuses to.
fn ambiguous_discovery(dir: &Path, pyproject: &Value) -> Option<Edit> {
    let backend = pyproject["build-system"]["build-backend"].as_str().unwrap_or("setuptools");
    let settings = &pyproject["tool"]["setuptools"];
    let guesses = backend.starts_with("setuptools")
        && pyproject["project"].is_object()
        && ["packages", "py-modules", "package-dir"].iter().all(|key| settings[*key].is_null())
        && !dir.join("src").is_dir()
        && packages(dir).is_empty();
    if !guesses {
        return None;
    }

    let files = entries(dir);
    let modules = files.iter().filter_map(|name| name.strip_suffix(".py"));
    let modules: Vec<String> = modules
        .filter(|name| is_identifier(name) && !name.starts_with("test_"))
        .filter(|name| !["conftest", "manage", "noxfile", "setup"].contains(name))
        .map(|name| format!("\"{name}\""))
        .collect();
    Some(Edit::new(
        "setuptools can no longer guess what to package. If you build this project, add this to \
         pyproject.toml:",
        &[
            "[tool.setuptools]",
            &format!("py-modules = [{}]", modules.join(", ")),
            r#"packages.find.include = ["{{prefix}}queues*"]"#,
        ],
    ))
}
