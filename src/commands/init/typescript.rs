//! Fits the TypeScript files to a project's compiler settings and source folder.

use std::path::Path;

use qwerq_text::shell_word;

use super::node_manager::NodeManager;
use super::package_json::{PackageJson, Runner};
use super::scaffold::{Edit, Template, entries, owned};
use super::source::Source;
use crate::commands::r#gen::paths;
use crate::commands::r#gen::tsconfig::{Tsconfig, major};

/// The package's folder in the repository.
const RUNTIME: &str = "sdk-templates/typescript/runtime";

/// The JavaScript edition whose syntax and library the client uses.
const CLIENT_YEAR: u32 = 2022;

/// The first edition with iterators. The compiler cannot translate the client to an older one.
const ITERATORS_YEAR: u32 = 2015;

/// The key that makes the output declare enums as constant objects.
const ERASABLE_SYNTAX: &str = "erasable_syntax = true";

pub(super) fn template(dir: &Path, is_new: bool, package: Option<&Source>) -> Template {
    let [worker, testing] = ["worker", "testing"].map(|module| match package {
        Some(_) => format!("qwerq/{module}"),
        None => ["./{{prefix}}queues/qwerq/", module, "{{suffix}}"].concat(),
    });
    let mut template = Template {
        lang: "typescript",
        out: "{{src}}/{{prefix}}queues",
        programs: vec![
            ("{{src}}/{{prefix}}billing.ts", template!("typescript/billing.ts")),
            ("{{src}}/{{prefix}}billing.{{test}}.ts", template!("typescript/billing.test.ts")),
            ("{{src}}/{{prefix}}publisher.ts", template!("typescript/publisher.ts")),
            ("{{src}}/{{prefix}}worker.ts", template!("typescript/worker.ts")),
        ],
        values: vec![("worker_module", worker), ("testing_module", testing)],
        ..Template::default()
    };

    let manager = if is_new {
        start_project(&mut template);
        NodeManager::npm(dir)
    } else {
        let manager = NodeManager::detect(dir);
        join_project(&mut template, dir, &manager);
        manager
    };
    if let Some(source) = package {
        template.install.extend(pack(source));
        template.install.push("{{add}} ./qwerq-*.tgz".to_owned());
        template.edits.push(Edit::note(
            "Other clones need the client's archive, which the commands below create. Commit it \
             with `git add -f qwerq-*.tgz`, because .gitignore often excludes archives.",
        ));
    }

    let add = manager.add(dir);
    // An existing project has set its own values, which come first.
    let defaults = [
        ("add", add.as_str()),
        ("exec", manager.exec()),
        ("src", "src"),
        ("cents", "990n"),
        ("nocheck", ""),
        ("node_types", ""),
        ("environment", ""),
        ("test", "test"),
        ("test_import", "import { test } from \"node:test\";\n"),
    ];
    template.values.extend(defaults.map(|(name, value)| (name, value.to_owned())));
    template
}

fn start_project(template: &mut Template) {
    template.manifests = vec![
        ("package.json", template!("typescript/package.json")),
        ("tsconfig.json", template!("typescript/tsconfig.json")),
        (".gitignore", "/build/\n/node_modules/\n"),
    ];
    import_sources(template);
    template.install = owned(&["npm install"]);
    template.run = ["npm test", "npm run publisher", "npm run worker"];
}

fn join_project(template: &mut Template, dir: &Path, manager: &NodeManager) {
    let package = PackageJson::read(dir);
    let config = Tsconfig::nearest(dir);
    let src = source_folder(dir, config.as_ref());

    if let Some(config) = &config {
        template.edits.extend(unknown_settings(config, &dir.join(&src)));
        fit_compiler(template, config, &package);
    }
    fit_imports(template, config.as_ref(), &package);
    fit_test(template, config.as_ref(), &package, &src);
    template.values.push(("src", src));

    if package.version("@bufbuild/protobuf").and_then(major) == Some(1) {
        template.edits.push(Edit::new(
            "The client needs @bufbuild/protobuf 2, which cannot run code that was generated for \
             version 1. Upgrade protoc-gen-es and regenerate that code, with this in package.json:",
            &[r#""@bufbuild/protobuf": "^2.17.0""#],
        ));
    }
    template.install.push("{{add}} @bufbuild/protobuf@2".to_owned());
    // tsx runs the programs whatever the project's module settings are.
    let needs_tsx = !package.runs_with_node() || !package.is_module();
    let mut tools = if needs_tsx { vec!["tsx", "@types/node"] } else { vec!["@types/node"] };
    tools.retain(|tool| !package.has(tool));
    if tools.contains(&"tsx") && manager.must_approve_esbuild() {
        tools.push("--allow-build=esbuild");
        if manager.major.is_none() {
            template
                .edits
                .push(Edit::note("With pnpm 10 or older, leave out `--allow-build` below."));
        }
    }
    if !tools.is_empty() {
        template.install.push(["{{add}} -D", &tools.join(" ")].join(" "));
    }

    let runner = if needs_tsx { "{{exec}} tsx" } else { "node" };
    template.values.push(("runner", runner.to_owned()));
    template.run[1] = "{{runner}} {{src}}/{{prefix}}publisher.ts";
    template.run[2] = "{{runner}} {{src}}/{{prefix}}worker.ts";
}

/// Returns the folder of the project's sources. A file outside it would break `rootDir`, or move
/// all of the compiler's output one level down.
fn source_folder(dir: &Path, config: Option<&Tsconfig>) -> String {
    let Some(config) = config else { return "src".to_owned() };

    let mut candidates = Vec::from_iter(config.root_dir.clone());
    candidates.push(dir.join("src"));
    for pattern in &config.include {
        let fixed = pattern.iter().take_while(|part| !part.to_string_lossy().contains('*'));
        candidates.push(fixed.collect());
    }
    if !config.enables("noEmit") && !has_sources(dir) {
        let folders = entries(dir).into_iter().map(|name| dir.join(name));
        candidates.extend(folders.filter(|folder| has_sources(folder)));
    }

    let is_for_programs =
        |name: &String| !["node_modules", "test", "tests", "types"].contains(&name.as_str());
    let mut names = candidates.iter().filter_map(|folder| plain_subfolder(dir, folder));
    names.find(is_for_programs).unwrap_or_else(|| "src".to_owned())
}

/// Returns `path` relative to `dir`, if it is a folder whose name needs no quoting.
fn plain_subfolder(dir: &Path, path: &Path) -> Option<String> {
    let name = path.strip_prefix(dir).ok()?.to_str()?;
    let is_plain = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|next| next.is_ascii_alphanumeric() || "-_./".contains(next));
    (is_plain && path.is_dir()).then(|| name.to_owned())
}

fn has_sources(folder: &Path) -> bool {
    entries(folder).iter().any(|name| name.ends_with(".ts") && !name.ends_with(".d.ts"))
}

/// Returns a note if the new files in `src` may not fit the compiler's settings.
fn unknown_settings(config: &Tsconfig, src: &Path) -> Option<Edit> {
    let file = paths::shown(&config.path);
    let problem = if let Some(unread) = config.unread.first() {
        format!(
            "Cannot read `{unread}`: it is invalid, not installed, or behind a package's \
             `exports`. Some settings of {file} are therefore unknown."
        )
    } else if config.root_dir.as_ref().is_some_and(|root| !src.starts_with(root)) {
        format!("Cannot use the `rootDir` of {file}.")
    } else {
        return None;
    };
    let advice = "Compare `{{exec}} tsc --showConfig` with the folder of the new files, {{src}}/, \
        and with the [[output]] in qwerq.toml.";
    Some(Edit::note(format!("{problem} {advice}")))
}

fn fit_compiler(template: &mut Template, config: &Tsconfig, package: &PackageJson) {
    let file = paths::shown(&config.path);
    let has_old_library = config.library_year() < CLIENT_YEAR;
    let is_old = config.is_partial() || has_old_library || config.target_year() < CLIENT_YEAR;
    // `tsc --init` beside `npm init` gives this combination, in which no file may use `import`.
    let forbids_imports =
        config.enables("verbatimModuleSyntax") && config.resolves_as_node() && !package.is_module();

    if is_old {
        template.values.push(("cents", "990".to_owned()));
    }
    if is_old || forbids_imports {
        template
            .output_keys
            .push("ts_nocheck = true # tsconfig.json would reject the client's own code");
    }
    if !config.includes_types("node") {
        template.values.push(("node_types", "/// <reference types=\"node\" />\n".to_owned()));
    }

    if forbids_imports {
        let comment =
            "// @ts-nocheck: remove this line once package.json has \"type\": \"module\".\n";
        template.values.push(("nocheck", comment.to_owned()));
        template.edits.push(Edit::new(
            format!(
                "With `verbatimModuleSyntax` in {file}, a CommonJS package cannot use `import`. To \
                 type-check the new programs, remove their `@ts-nocheck` and set this in package.json:"
            ),
            &[r#""type": "module""#],
        ));
    }
    if config.is_partial() {
        return;
    }
    if config.target_year() < ITERATORS_YEAR && !config.enables("noEmit") {
        template.edits.push(Edit::new(
            format!("The client does not run when it is compiled to ES5. Set this in {file}:"),
            &[r#""target": "es2022""#],
        ));
    } else if has_old_library && !config.enables("skipLibCheck") {
        template.edits.push(Edit::new(
            format!("The client's packages declare types of ES2022. Set this in {file}:"),
            &[r#""skipLibCheck": true"#],
        ));
    }
}

/// Chooses the suffix of relative imports. Jest and Next.js do not resolve `.js` to a `.ts` file.
fn fit_imports(template: &mut Template, config: Option<&Tsconfig>, package: &PackageJson) {
    let enables = |option| config.is_some_and(|config| config.enables(option));
    let resolves_as_node = config.is_some_and(Tsconfig::resolves_as_node);
    let strips_types = enables("rewriteRelativeImportExtensions")
        || (resolves_as_node && enables("allowImportingTsExtensions"));
    if strips_types || package.runs_with_node() {
        import_sources(template);
        if let Some(config) = config.filter(|it| !strips_types && !it.is_partial())
            && !enables("allowImportingTsExtensions")
        {
            let file = paths::shown(&config.path);
            template.edits.push(Edit::new(
                format!("Node runs only sources whose imports end in `.ts`. Set this in {file}:"),
                &[r#""rewriteRelativeImportExtensions": true"#],
            ));
        }
        return;
    }

    let needs_suffix = package.is_module() && (resolves_as_node || !package.has("next"));
    let (suffix, key) = if !needs_suffix && (package.has("next") || package.has("jest")) {
        ("", r#"import_suffix = "none""#)
    } else {
        (".js", r#"import_suffix = "js""#)
    };
    template.output_keys.push(key);
    template.values.push(("suffix", suffix.to_owned()));
    if enables("erasableSyntaxOnly") {
        template.output_keys.push(ERASABLE_SYNTAX);
    }
}

/// Lets Node run the files without a compiler. It neither resolves `.js` to a `.ts` file, nor
/// translates an enum.
fn import_sources(template: &mut Template) {
    template.output_keys.extend([r#"import_suffix = "ts""#, ERASABLE_SYNTAX]);
    template.values.push(("suffix", ".ts".to_owned()));
}

fn fit_test(template: &mut Template, config: Option<&Tsconfig>, package: &PackageJson, src: &str) {
    let (runner, infix) = package.test_runner(src);
    template.values.push(("test", infix.to_owned()));

    let (environment, import) = match runner {
        Runner::Node => {
            template.run[0] = "{{runner}} --test {{src}}/{{prefix}}billing.{{test}}.ts";
            return;
        }
        Runner::Vitest => {
            template.run[0] = "{{exec}} vitest run {{src}}/{{prefix}}billing.{{test}}.ts";
            ("// @vitest-environment node\n", "import { test } from \"vitest\";\n")
        }
        Runner::Jest => {
            template.run[0] = "{{exec}} jest {{src}}/{{prefix}}billing.{{test}}.ts";
            let has_globals = package.has("@types/jest")
                && config.is_none_or(|config| config.includes_types("jest"));
            if !has_globals && !package.has("@jest/globals") {
                let version = package.version("jest").and_then(major).map(|it| format!("@{it}"));
                template
                    .install
                    .push(["{{add}} -D @jest/globals", &version.unwrap_or_default()].concat());
            }
            let import = if has_globals { "" } else { "import { test } from \"@jest/globals\";\n" };
            ("/** @jest-environment node */\n", import)
        }
    };
    template.values.push(("environment", environment.to_owned()));
    template.values.push(("test_import", import.to_owned()));
}

/// Returns the commands that write the package's archive into the project. npm cannot install a
/// subfolder of a repository, and a committed archive also works on other machines.
fn pack(source: &Source) -> Vec<String> {
    // With `--prefix`, npm ignores the `devEngines` of the project, which may name pnpm.
    let build = |folder: &str| {
        [
            format!("npm ci --include=dev --prefix {folder}"),
            format!("npm pack --silent --prefix {folder} {folder}"),
        ]
    };
    match source {
        Source::Folder(clone) => build(&shell_word(&format!("{clone}/{RUNTIME}"))).into(),
        Source::Git { url, revision } => {
            let mut steps = vec![
                "clone=$(mktemp -d)".to_owned(),
                format!("git clone -q {} \"$clone\"", shell_word(url)),
            ];
            steps.extend(revision.iter().map(|it| format!("git -C \"$clone\" checkout -q {it}")));
            steps.extend(build(&format!("\"$clone/{RUNTIME}\"")));
            steps.push("rm -rf \"$clone\"".to_owned());
            vec![steps.join(" && ")]
        }
    }
}
