//! The files and commands of a new project in each language.
//!
//! Paths, texts and commands may contain placeholders. `{{prefix}}` is empty unless the project
//! already uses one of the names that it precedes.

use std::path::Path;

use qwerq_codegen::config::{self, CONFIG};
use qwerq_text::shell_word;

use crate::commands::r#gen::Lang;
use crate::commands::r#gen::go_module::GoModule;

macro_rules! template {
    ($name:literal) => {
        include_str!(concat!("templates/", $name, ".tmpl"))
    };
}

/// The module path of a new Go project.
const GO_MODULE: &str = "example.com/shop";

/// A project with its placeholders filled in.
pub(super) struct Scaffold {
    /// Relative paths and contents. qwerq.toml is last, because it marks the project as complete.
    pub(super) files: Vec<(String, String)>,
    /// The commands that install the dependencies.
    pub(super) install: Vec<String>,
    /// The commands that run the test, the publisher and the worker.
    pub(super) run: [String; 3],
}

/// The part of a project that depends on the language.
struct Template {
    lang: &'static str,
    out: &'static str,
    /// The files that only a new project gets.
    manifests: &'static [(&'static str, &'static str)],
    programs: &'static [(&'static str, &'static str)],
    install: &'static [&'static str],
    run: [&'static str; 3],
    /// The values of the language's own placeholders.
    values: Vec<(&'static str, String)>,
}

/// Returns whether `dir` has a project in this language.
pub(super) fn is_project(lang: Lang, dir: &Path) -> bool {
    let markers: &[&str] = match lang {
        Lang::TypeScript => &["package.json", "tsconfig.json"],
        Lang::Python => &["pyproject.toml", "requirements.txt", "setup.py", "Pipfile", "manage.py"],
        Lang::Go => &["go.mod"],
        Lang::Rust => &["Cargo.toml"],
    };
    markers.iter().any(|name| dir.join(name).is_file())
}

impl Scaffold {
    pub(super) fn new(lang: Lang, dir: &Path) -> Scaffold {
        let is_new = !is_project(lang, dir);
        let mut template = match lang {
            Lang::TypeScript => typescript(dir, is_new),
            Lang::Python => python(dir, is_new),
            Lang::Go => go(dir),
            Lang::Rust => rust(is_new),
        };
        template.values.push(("owner", owner(dir)));

        let schema = config::json_schema();
        let mut files = if is_new { template.manifests.to_vec() } else { Vec::new() };
        files.extend(template.programs);
        files.extend([
            ("{{prefix}}proto/shop/v1/order.proto", template!("order.proto")),
            ("qwerq.schema.json", &schema),
            (CONFIG, template!("qwerq.toml")),
        ]);

        let programs = template.programs.iter().map(|(path, _)| *path);
        let mut paths = programs.chain([template.out, "proto"]);
        let is_taken = paths.any(|path| is_in_use(&dir.join(template.fill(path, ""))));
        let fill = |text: &str| template.fill(text, if is_taken { "qwerq_" } else { "" });
        Scaffold {
            files: files.iter().map(|(path, text)| (fill(path), fill(text))).collect(),
            install: template.install.iter().copied().map(fill).collect(),
            run: template.run.map(fill),
        }
    }
}

/// Derives an owner from the name of the project's directory, which may not exist yet.
fn owner(dir: &Path) -> String {
    let path = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let folder = path.file_name().unwrap_or_default().to_string_lossy();
    let words = folder.split(|character: char| !character.is_ascii_alphanumeric());
    let owner = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-");
    if qwerq_proto::name::is_valid(&owner) { owner } else { "my-team".to_owned() }
}

/// Returns whether a file, or a module of the same name, exists. A Go package is a whole folder.
fn is_in_use(path: &Path) -> bool {
    if path.extension().is_some_and(|extension| extension == "go") {
        return path.parent().is_some_and(Path::exists);
    }
    ["", "py", "rs", "ts"].iter().any(|extension| path.with_extension(extension).exists())
}

impl Template {
    fn fill(&self, text: &str, prefix: &str) -> String {
        let values = self.values.iter().map(|(name, value)| (*name, value.as_str()));
        let output_keys = if self.lang == "rust" { "\nrouter_error_type = true" } else { "" };

        [("lang", self.lang), ("out", self.out), ("prefix", prefix), ("output_keys", output_keys)]
            .into_iter()
            .chain(values)
            .fold(text.to_owned(), |text, (name, value)| {
                text.replace(&["{{", name, "}}"].concat(), value)
            })
    }
}

/// Returns the command of the first package manager whose lock file is in `dir` or above.
fn package_manager(dir: &Path, by_lock_file: &[(&str, &'static str)]) -> Option<&'static str> {
    let dir = dir.canonicalize().ok()?;
    let in_folder =
        |folder: &Path| by_lock_file.iter().find(|(lock, _)| folder.join(lock).is_file());
    dir.ancestors().find_map(in_folder).map(|(_, command)| *command)
}

fn typescript(dir: &Path, is_new: bool) -> Template {
    let managers = [
        ("package-lock.json", "npm"),
        ("pnpm-lock.yaml", "pnpm"),
        ("yarn.lock", "yarn"),
        ("bun.lock", "bun"),
    ];
    let mut template = Template {
        lang: "typescript",
        out: "src/{{prefix}}queues",
        manifests: &[
            ("package.json", template!("typescript/package.json")),
            ("tsconfig.json", template!("typescript/tsconfig.json")),
            (".gitignore", "/build/\n/node_modules/\n"),
        ],
        programs: &[
            ("src/{{prefix}}billing.ts", template!("typescript/billing.ts")),
            ("src/{{prefix}}billing.test.ts", template!("typescript/billing.test.ts")),
            ("src/{{prefix}}publisher.ts", template!("typescript/publisher.ts")),
            ("src/{{prefix}}worker.ts", template!("typescript/worker.ts")),
        ],
        install: &["npm install"],
        run: ["npm test", "npm run publisher", "npm run worker"],
        values: vec![("manager", package_manager(dir, &managers).unwrap_or("npm").to_owned())],
    };
    if !is_new {
        // tsx runs the programs whatever the project's module settings are.
        template.install =
            &["{{manager}} add @bufbuild/protobuf@2", "{{manager}} add -D tsx @types/node"];
        template.run = [
            "npx tsx --test src/{{prefix}}billing.test.ts",
            "npx tsx src/{{prefix}}publisher.ts",
            "npx tsx src/{{prefix}}worker.ts",
        ];
    }
    template
}

fn python(dir: &Path, is_new: bool) -> Template {
    let manager = package_manager(dir, &[("uv.lock", "uv"), ("poetry.lock", "poetry")]);
    let (install, python): (&[&str], _) = match manager {
        _ if is_new => (
            &["python3 -m venv .venv", ".venv/bin/pip install -r requirements.txt"],
            ".venv/bin/python",
        ),
        Some(_) => (&["{{manager}} add 'protobuf>=6.30'"], "{{manager}} run python"),
        None => (&["python3 -m pip install 'protobuf>=6.30'"], "python3"),
    };
    Template {
        lang: "python",
        out: "{{prefix}}queues",
        manifests: &[
            ("requirements.txt", "protobuf>=6.30\n"),
            (".gitignore", "/.venv/\n__pycache__/\n"),
        ],
        programs: &[
            ("{{prefix}}publisher.py", template!("python/publisher.py")),
            ("{{prefix}}worker.py", template!("python/worker.py")),
            ("test_{{prefix}}worker.py", template!("python/test_worker.py")),
        ],
        install,
        run: [
            "{{python}} -m unittest test_{{prefix}}worker",
            "{{python}} {{prefix}}publisher.py",
            "{{python}} {{prefix}}worker.py",
        ],
        values: vec![("python", python.to_owned()), ("manager", manager.unwrap_or("").to_owned())],
    }
}

fn go(dir: &Path) -> Template {
    let module = GoModule::containing(dir).map(|module| module.import_path(dir));
    Template {
        lang: "go",
        out: "{{prefix}}queues",
        manifests: if module.is_none() { &[("go.mod", template!("go/go.mod"))] } else { &[] },
        programs: &[
            ("cmd/{{prefix}}publisher/main.go", template!("go/publisher.go")),
            ("cmd/{{prefix}}worker/main.go", template!("go/worker.go")),
            ("cmd/{{prefix}}worker/main_test.go", template!("go/worker_test.go")),
        ],
        install: &["go mod tidy"],
        run: [
            "go test ./cmd/{{prefix}}worker",
            "go run ./cmd/{{prefix}}publisher",
            "go run ./cmd/{{prefix}}worker",
        ],
        values: vec![("module", module.unwrap_or_else(|| GO_MODULE.to_owned()))],
    }
}

fn rust(is_new: bool) -> Template {
    // The crate is in no registry yet, so prefer the clone that this binary was built from.
    let clone = concat!(env!("CARGO_MANIFEST_DIR"), "/sdk-templates/rust/runtime");
    let source = if Path::new(clone).is_dir() {
        vec![("path", clone)]
    } else {
        vec![
            ("git", env!("CARGO_PKG_REPOSITORY")),
            ("tag", concat!("v", env!("CARGO_PKG_VERSION"))),
        ]
    };
    let keys = source.iter().map(|(key, value)| format!("{key} = {}", toml::Value::from(*value)));
    let flags = source.iter().map(|(key, value)| format!("--{key} {}", shell_word(value)));

    // Further binaries would make an existing project's `cargo run` ambiguous.
    let (folder, kind, src) =
        if is_new { ("src/bin", "bin", "..") } else { ("examples", "example", "../src") };
    Template {
        lang: "rust",
        out: "src/{{prefix}}queues",
        manifests: &[("Cargo.toml", template!("rust/Cargo.toml")), (".gitignore", "/target/\n")],
        programs: &[
            ("{{folder}}/{{prefix}}publisher.rs", template!("rust/publisher.rs")),
            ("{{folder}}/{{prefix}}worker.rs", template!("rust/worker.rs")),
        ],
        install: if is_new {
            &["cargo build"]
        } else {
            &["cargo add qwerq {{source_flags}}", "cargo add tokio -F macros,rt-multi-thread"]
        },
        run: [
            "cargo test --{{kind}} {{prefix}}worker",
            "cargo run --{{kind}} {{prefix}}publisher",
            "cargo run --{{kind}} {{prefix}}worker",
        ],
        values: vec![
            ("folder", folder.to_owned()),
            ("kind", kind.to_owned()),
            ("src", src.to_owned()),
            ("source_keys", keys.collect::<Vec<_>>().join(", ")),
            ("source_flags", flags.collect::<Vec<_>>().join(" ")),
        ],
    }
}
