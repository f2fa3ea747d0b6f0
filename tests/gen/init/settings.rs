//! What `init` and `gen` conclude from a project's files. No other tool runs.

use super::terminal::lines_to_add;
use crate::support::broker::Broker;
use crate::support::cli::contains_all;
use crate::support::project::Project;

const NO_NULL_CHECKS: &str = "`strictNullChecks` is off";
const MODERN: &str = r#"{ "compilerOptions": { "target": "ES2023", "strict": true } }"#;

/// Runs `init` in a project with these files. Returns the project and the output.
fn init(files: &[(&str, &str)], args: &[&str]) -> (Project, String) {
    let project = Project::empty();
    for (name, text) in files {
        project.write(name, text);
    }
    let printed = project.run_in(".", 0, &[&["init"], args].concat());
    (project, printed)
}

#[test]
fn tsconfig_is_read_with_comments_a_bom_crlf_and_its_bases() {
    let saved_on_windows = "\u{feff}{\r\n  // \"strict\": false,\r\n  \"$schema\": \"https://x/*\",\
        \r\n  \"extends\": \"./base\", /* \"target\": \"es5\" */\r\n}\r\n";
    let overriding = r#"{ "extends": ["@acme/ts", "./old.json"] }"#;
    let solution = r#"{ "files": [], "references": [{ "path": "./base.json" }] }"#;
    for (tsconfig, is_unchecked, warns) in [
        (saved_on_windows, false, false),
        (r#"{ "extends": "@acme/ts" }"#, false, false),
        (solution, false, false),
        (overriding, true, true),
        (r#"{ "extends": "./base", "compilerOptions": { "strict": false } }"#, false, true),
        (r#"{ "extends": "./base", "compilerOptions": { "lib": ["es2020"] } }"#, true, false),
        (r#"{ "extends": "not-installed" }"#, true, false),
        (r#"{ "extends": ["./tsconfig.json", "./tsconfig.json"] }"#, true, false),
        ("{ not JSON", true, false),
        ("{}", true, true),
    ] {
        let old = r#"{ "compilerOptions": { "target": "es2021", "strictNullChecks": false } }"#;
        let files = [
            ("tsconfig.json", tsconfig),
            ("base.json", MODERN),
            ("old.json", old),
            ("node_modules/@acme/ts/tsconfig.json", MODERN),
        ];
        let (project, printed) = init(&files, &[]);
        assert_eq!(project.read("qwerq.toml").contains("ts_nocheck"), is_unchecked, "{tsconfig}");
        assert_eq!(printed.contains(NO_NULL_CHECKS), warns, "{tsconfig}: {printed}");
    }
}

#[test]
fn gen_warns_about_null_checks_only_for_a_strict_output_and_a_lenient_compiler() {
    let typescript =
        |version: &str| format!(r#"{{"devDependencies":{{"typescript":"^{version}"}}}}"#);
    let (project, _) = init(&[("tsconfig.json", "{}"), ("package.json", &typescript("5.9"))], &[]);
    let generate = || project.run_in(".", 0, &["gen", "--locked"]);
    contains_all(&generate(), &["tsconfig.json", NO_NULL_CHECKS, r#""strictNullChecks": true"#]);

    project.write("package.json", &typescript("6.0"));
    assert!(!generate().contains(NO_NULL_CHECKS), "TypeScript 6 is strict by default");

    project.write("package.json", &typescript("5.9"));
    project.edit("qwerq.toml", "[[output]]", "[[output]]\nstrict = false");
    assert!(!generate().contains(NO_NULL_CHECKS));
}

#[test]
fn typescript_files_go_beside_the_sources() {
    for (tsconfig, source, folder) in [
        (r#"{ "compilerOptions": { "rootDir": "./server" } }"#, "server/main.ts", "server"),
        (r#"{ "include": ["app/**/*.ts"] }"#, "app/http/main.ts", "app"),
        (r#"{ "compilerOptions": { "outDir": "dist" } }"#, "lib/main.ts", "lib"),
        (r#"{ "include": ["${configDir}/app"] }"#, "app/http/main.ts", "app"),
        ("{}", "main.ts", "src"),
    ] {
        let (project, _) = init(&[("tsconfig.json", tsconfig), (source, "")], &[]);
        for name in ["worker.ts", "queues/index.ts"] {
            assert!(project.path(folder).join(name).is_file(), "{tsconfig}: {name}");
        }
    }
}

#[test]
fn a_runner_that_cannot_load_the_sample_test_does_not_find_it() {
    for package in [
        r#"{ "devDependencies": { "jest": "29" } }"#,
        r#"{ "type": "module", "devDependencies": { "jest": "29" }, "jest": { "preset": "ts-jest" } }"#,
        r#"{ "scripts": { "test": "mocha" } }"#,
    ] {
        let (_project, printed) = init(&[("package.json", package)], &[]);
        contains_all(&printed, &["npx tsx --test src/billing.check.ts"]);
    }
}

#[test]
fn a_project_that_node_runs_directly_gets_ts_imports_and_no_enums() {
    const REWRITES: &str = r#""rewriteRelativeImportExtensions": true"#;
    let rewriting = format!(r#"{{ "compilerOptions": {{ {REWRITES} }} }}"#);
    for (script, tsconfig, is_direct, runner) in [
        ("node --watch src/main.ts", None, true, "  node"),
        ("tsc && PORT=1 node --test 'src/*.test.ts'", Some(MODERN), true, "  node"),
        ("tsc", Some(&*rewriting), true, "  npx tsx"),
        ("node --import tsx src/main.ts", Some(MODERN), false, "  npx tsx"),
        ("node build.js src/main.ts", None, false, "  npx tsx"),
    ] {
        let package = format!(r#"{{ "type": "module", "scripts": {{ "start": "{script}" }} }}"#);
        let mut files = vec![("package.json", &*package)];
        files.extend(tsconfig.map(|text| ("tsconfig.json", text)));
        let (project, printed) = init(&files, &[]);

        let config = project.read("qwerq.toml");
        let keys = ["import_suffix = \"ts\"", "erasable_syntax = true"];
        assert_eq!(keys.map(|key| config.contains(key)), [is_direct; 2], "{script}");
        contains_all(&printed, &[&format!("{runner} src/worker.ts")]);
        let needs_edit = is_direct && tsconfig == Some(MODERN);
        assert_eq!(lines_to_add(&printed).contains(REWRITES), needs_edit, "{script}");
    }
}

#[test]
fn a_setting_that_init_cannot_choose_is_printed() {
    for (name, text, line) in [
        ("tsconfig.json", r#"{ "compilerOptions": { "target": "ES5" } }"#, r#""target": "es2022""#),
        ("tsconfig.json", r#"{ "compilerOptions": { "target": "ES2020" } }"#, "skipLibCheck"),
        ("package.json", r#"{ "dependencies": { "@bufbuild/protobuf": "^1.10" } }"#, "^2.17"),
        ("pyproject.toml", "[project]\nrequires-python = \">= 3.9\"\n", ">=3.15"),
        ("pyproject.toml", "[project]\nrequires-python = \">=3.14.2, <4\"\n", ">=3.15"),
        ("requirements.txt", "django\r\n", "protobuf>="),
    ] {
        let (project, printed) = init(&[(name, text)], &[]);
        contains_all(&lines_to_add(&printed), &[line]);
        assert_eq!(project.read(name), text);
    }
}

#[test]
fn each_language_installs_the_package_from_a_git_url() {
    for (lang, command) in [
        ("typescript", "git clone -q ssh://git@git.example/acme/q.git"),
        ("python", "git+ssh://git@git.example/acme/q.git@v9#subdirectory=sdk-templates/python/"),
        ("go", "=git.example/acme/q.git/sdk-templates/go/runtime@v9"),
        ("rust", r#"git = "ssh://git@git.example/acme/q.git", rev = "v9""#),
    ] {
        let args = ["--lang", lang, "--runtime-source", "git@git.example:acme/q.git#v9"];
        let (project, printed) = init(&[], &args);
        let files = project.files();
        let texts: String = files.iter().map(|(_, text)| String::from_utf8_lossy(text)).collect();
        contains_all(&(printed + &texts), &[command]);
        assert!(files.iter().all(|(path, _)| !path.contains("queues/qwerq/")), "{lang}");
    }
}

#[test]
fn an_unusable_runtime_is_refused_before_anything_is_written() {
    let project = Project::empty();
    for (args, problem) in [
        ("--lang go --runtime-source .", "a clone of QWER-Q"),
        ("--lang go --runtime-source https://git.example/q#$(id)", "a tag or a commit"),
        ("--lang go --runtime copy --runtime-source https://git.example/q", "only to a package"),
        ("--lang rust --runtime copy", "always a crate"),
    ] {
        let args: Vec<&str> = ["init"].into_iter().chain(args.split(' ')).collect();
        contains_all(&project.run_in(".", 2, &args), &[problem]);
        assert!(project.files().is_empty());
    }
}

#[test]
fn a_second_project_is_told_to_rename_the_sample_queue() {
    let broker = Broker::start(&[]);
    let (project, _) = init(&[], &["first", "--lang", "python"]);
    let printed = project.run_in(".", 0, &["init", "second", "--lang", "python"]);
    contains_all(&printed, &["`orders`", "shared broker, rename it in qwerq.toml"]);

    let address = broker.broker();
    let apply = |folder, exit| project.run_in(folder, exit, &["apply", "--broker", &address]);
    apply("first", 0);
    contains_all(&apply("second", 1), &["is owned by `first-", "choose another name"]);

    project.edit("second/qwerq.toml", "name = \"orders\"", "name = \"invoices\"");
    apply("second", 0);
}

#[test]
fn a_shared_base_is_applied_to_the_project_or_reported_as_unread() {
    let base = r#"{ "compilerOptions": { "rootDir": "${configDir}/server" } }"#;
    for (name, exports, is_read) in [
        ("@acme/ts", r#"{ ".": "./tsconfig.json" }"#, true),
        ("@acme/ts", r#"{ ".": "./base.json" }"#, true),
        ("@acme/ts", r#"{ ".": "./configs/node.json" }"#, false),
        ("@acme/ts/node", r#"{ "./node": "./configs/node.json" }"#, false),
    ] {
        let tsconfig = format!(r#"{{ "extends": "{name}" }}"#);
        let package = format!(r#"{{ "exports": {exports} }}"#);
        let files = [
            ("tsconfig.json", tsconfig.as_str()),
            ("server/http/main.ts", ""),
            ("node_modules/@acme/ts/package.json", package.as_str()),
            ("node_modules/@acme/ts/tsconfig.json", r#"{ "extends": "./base.json" }"#),
            ("node_modules/@acme/ts/base.json", base),
        ];
        let (project, printed) = init(&files, &[]);
        assert_eq!(project.path("server/worker.ts").is_file(), is_read, "{exports}");
        assert_eq!(printed.contains(&format!("Cannot read `{name}`")), !is_read, "{printed}");
    }
}

#[test]
fn pnpm_approves_esbuild_only_if_it_needs_a_decision() {
    let current =
        r#"{ "devEngines": { "packageManager": { "name": "pnpm", "version": "12.1" } } }"#;
    for (package, file, approves) in [
        (current, ("README.md", ""), true),
        (current, ("pnpm-workspace.yaml", "allowBuilds:\r\n  esbuild: false\r\n"), false),
        (r#"{ "packageManager": "pnpm@9.15.0" }"#, ("pnpm-lock.yaml", ""), false),
    ] {
        let (_project, printed) = init(&[("package.json", package), file], &[]);
        assert_eq!(printed.contains("--allow-build=esbuild"), approves, "{printed}");
        assert!(printed.contains("pnpm exec tsx") && !printed.contains("npx"), "{printed}");
    }
}

#[test]
fn a_package_that_another_clone_would_lack_is_pointed_out() {
    for (lang, advice) in [
        ("typescript", "git add -f qwerq-*.tgz"),
        ("python", "/src/q on this computer"),
        ("go", "/src/q on this computer"),
        ("rust", "/src/q on this computer"),
    ] {
        let (_project, printed) = init(&[], &["--lang", lang, "--runtime-source=file:///src/q"]);
        contains_all(&printed, &[advice]);
    }
}

#[test]
fn the_tag_of_this_version_is_pointed_out_until_the_version_is_released() {
    const WARNING: &str = "cannot be installed until that tag exists";
    let version = env!("CARGO_PKG_VERSION");
    let repository = env!("CARGO_PKG_REPOSITORY");
    let mut changelog = include_str!("../../../CHANGELOG.md").lines();
    let is_released = changelog.any(|line| line.split(' ').take(2).eq(["##", version]));

    let own_tag = format!("--runtime-source={repository}#v{version}");
    for lang in ["typescript", "python", "go", "rust"] {
        let (_project, printed) = init(&[], &["--lang", lang, &own_tag]);
        assert_eq!(printed.matches(WARNING).count(), usize::from(!is_released), "{printed}");
    }

    let commit = format!("--runtime-source={repository}#4e6f95fc");
    let fork = format!("--runtime-source=https://git.example/q#v{version}");
    for source in ["--runtime=package", &commit, &fork] {
        let (_project, printed) = init(&[], &["--lang", "rust", source]);
        assert!(!printed.contains(WARNING), "{printed}");
    }
}
