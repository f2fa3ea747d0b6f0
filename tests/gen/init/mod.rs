//! `qwer-q init`, followed by the commands that it prints.

// The choices that `init` makes from a project's files.
mod settings;
// Runs the commands that `init` prints.
mod terminal;

mod slow {
    // Projects made by real tools, which must still pass their own build and tests.
    mod toolchains;
}

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, stderr, words};
use crate::support::project::Project;
use crate::support::{go, tool};
use terminal::Terminal;

fn deliver(project: &Project, lang: &str) {
    let terminal = Terminal::new(project, ".");
    terminal.deliver(&terminal.init(&["--lang", lang]));
}

/// Like [`deliver`], in a new folder, whose name both programs must report.
fn deliver_in_new_folder(lang: &str) {
    let project = Project::empty();
    let terminal = Terminal::new(&project, "Caffè Shop");
    assert_eq!(terminal.deliver(&terminal.init(&["--lang", lang])), ["Caffè-Shop"; 2]);
}

#[test]
fn an_odd_folder_name_becomes_a_valid_client_name_and_module() {
    for (folder, client, module) in [
        ("订单", "订单", "my-team"),
        ("a\"b\\c {{owner}}\u{202e}", "a-b-c-owner", "a-b-c-owner"),
        ("v1", "v1", "v1-app"),
        ("qwer-q", "qwer-q-app", "qwer-q"),
        ("+++", "my-service", "my-team"),
    ] {
        let project = Project::empty();
        Terminal::new(&project, folder).init(&["--lang", "go"]);
        let worker = project.read(&format!("{folder}/cmd/worker/main.go"));
        contains_all(&worker, &[&format!("WithName(\"{client}\")")]);
        contains_all(
            &project.read(&format!("{folder}/go.mod")),
            &[&format!("example.com/{module}\n")],
        );
    }
}

#[test]
fn two_projects_in_folders_of_one_name_get_different_owners() {
    let [one, other] = [(); 2].map(|()| {
        let project = Project::empty();
        Terminal::new(&project, "backend").init(&["--lang", "go"]);
        let config = project.read("backend/qwerq.toml");
        config.lines().find(|line| line.starts_with("owner = \"backend-")).map(str::to_owned)
    });
    assert!(one.is_some() && one != other, "{one:?}");
}

#[test]
fn the_printed_commands_deliver_an_order_in_typescript() {
    if tool::are_installed(&["npm"]) {
        deliver_in_new_folder("typescript");
    }
}

#[test]
fn node_runs_the_typescript_sources_with_an_enum_and_temporal_values() {
    if !tool::are_installed(&["npm"]) {
        return;
    }
    let project = Project::empty();
    let terminal = Terminal::new(&project, ".");
    let printed = terminal.init(&["--lang", "typescript"]);

    let imports =
        "import 'google/protobuf/duration.proto';\nimport 'google/protobuf/timestamp.proto';";
    let fields = "optional Channel channel = 4; optional google.protobuf.Timestamp at = 5; \
        repeated google.protobuf.Duration waits = 6;";
    let types = format!("{imports}\nenum Channel {{ WEB = 0; }}\nmessage Order {{ {fields}");
    project.edit("proto/shop/v1/order.proto", "message Order {", &types);
    let values = "at: Temporal.Now.instant(), waits: [Temporal.Duration.from(\"PT1S\")], id:";
    project.edit("src/publisher.ts", "id:", values);
    project.run_in(".", 0, &["gen"]);

    let direct = printed
        .replace("npm test", "node --test && npm test")
        .replace("npm run publisher", "node src/publisher.ts")
        .replace("npm run worker", "node --watch src/worker.ts");
    terminal.deliver(&direct);
}

#[test]
fn the_first_commit_of_a_typescript_project_has_fewer_than_20_000_lines() {
    if !tool::are_installed(&["npm"]) {
        return;
    }
    let project = Project::empty();
    let terminal = Terminal::new(&project, ".");
    terminal.init(&["--lang", "typescript"]);
    terminal.run("npm install --package-lock-only");

    let mut lines = 0;
    for (_, bytes) in project.files() {
        lines += String::from_utf8_lossy(&bytes).lines().count();
    }
    assert!(lines < 20_000, "{lines}");
}

#[test]
fn prettier_and_oxfmt_format_the_project_and_skip_the_output() {
    if !tool::are_installed(&["npm"]) {
        return;
    }
    let project = Project::empty();
    let terminal = Terminal::new(&project, ".");
    terminal.init(&["--lang", "typescript"]);
    terminal.run("npm install oxfmt@0.86.0 prettier@3.10.3");

    for (config, command) in
        [(".oxfmtrc.json", "npx oxfmt"), (".prettierrc", "npx prettier --write .")]
    {
        project.write(config, r#"{ "semi": false }"#);
        project.write("src/own.ts", "export const  a=1;\n");
        terminal.run(command);
        assert_eq!(project.read("src/own.ts"), "export const a = 1\n", "{command}");
        project.run_in(".", 0, &["gen", "--check"]);
    }
}

#[test]
fn the_printed_commands_deliver_an_order_in_python() {
    if tool::are_installed(&["python3"]) {
        deliver_in_new_folder("python");
    }
}

#[test]
fn the_printed_commands_deliver_an_order_in_go() {
    if !go::is_missing() {
        deliver_in_new_folder("go");
    }
}

#[test]
fn the_printed_commands_deliver_an_order_in_rust() {
    deliver_in_new_folder("rust");
}

#[test]
fn the_printed_commands_deliver_an_order_in_java_and_a_renamed_field_fails_the_build() {
    if !tool::are_installed(&["mvn"]) {
        return;
    }
    let project = Project::empty();
    let terminal = Terminal::new(&project, "shop");
    assert_eq!(terminal.deliver(&terminal.init(&["--lang", "java"])), ["shop"; 2]);

    project.edit("shop/proto/shop/v1/order.proto", "total_cents", "amount_cents");
    project.run_in("shop", 0, &["gen"]);
    let said = terminal.run("! mvn -q -B compile");
    contains_all(&said, &["Publisher.java", "setTotalCents", "Billing.java", "getTotalCents"]);
}

const GO_MOD: &str = "module example.com/app\n\ngo 1.27\n";
const CARGO_TOML: &str = "[package]\nname = \"app\"\nedition = \"2021\"\n";

fn existing(manifest: &str, text: &str, source: &str) -> Project {
    let project = Project::empty();
    project.write(manifest, text);
    project.write(source, "// The project's own file.\n");
    project
}

#[test]
fn an_existing_project_is_detected_and_keeps_its_files() {
    for (lang, manifest, text, source, created) in [
        ("typescript", "package.json", "{}", "src/worker.ts", "src/qwerq_worker.ts"),
        ("python", "pyproject.toml", "", "queues.py", "qwerq_queues/__init__.py"),
        ("go", "go.mod", GO_MOD, "cmd/worker/run.go", "cmd/qwerq_worker/main.go"),
        (
            "java",
            "pom.xml",
            "<project/>",
            "src/main/java/shop/Billing.java",
            "src/main/java/qwerq_shop/Billing.java",
        ),
        ("rust", "Cargo.toml", CARGO_TOML, "src/main.rs", "examples/worker.rs"),
    ] {
        let project = existing(manifest, text, source);
        let before = project.files();
        project.run_in(".", 0, &["init"]);
        let after = project.files();
        assert!(before.iter().all(|file| after.contains(file)), "{lang}");
        assert!(project.path(created).is_file(), "{created}");
        contains_all(&project.read("qwerq.toml"), &[lang, "#:schema"]);
        project.run_in(".", 0, &["gen", "--check"]);

        contains_all(&project.run_in(".", 0, &["init"]), &["already exists"]);
        assert_eq!(project.files(), after);
    }
}

#[test]
fn only_a_go_module_that_is_older_than_the_client_is_told_to_upgrade() {
    let client = include_str!("../../../sdk-templates/go/runtime/go.mod");
    let required = client.lines().find_map(|line| line.strip_prefix("go ")).unwrap();
    let step = format!("go mod edit -go={required}");

    for (version, is_older) in [("1.26", true), (required, false)] {
        let manifest = format!("module example.com/app\n\ngo {version}\n");
        let printed = existing("go.mod", &manifest, "main.go").run_in(".", 0, &["init"]);
        assert_eq!(printed.contains(&step), is_older, "{printed}");
    }
}

#[test]
fn the_printed_production_command_refuses_misspelled_queues_and_groups() {
    let project = Project::empty();
    let folder = project.folder.path().to_str().expect("a path in UTF-8");
    let printed = project.run_in(".", 0, &["init", folder, "--lang", "python"]);

    let flags = printed.lines().find_map(|line| line.strip_prefix("  qwer-q serve "));
    let broker = Broker::start(&words(flags.expect("`init` prints the command")));
    run_ok(&broker, &["publish", "orders", r#"{"id": "o-1"}"#]);
    let refusal = |command| stderr(&broker.run(&words(command)));
    contains_all(&refusal("publish ordres {}"), &["queue-not-found"]);
    contains_all(&refusal("consume orders --group biling -n 1"), &["group-not-declared"]);
    contains_all(&run_ok(&broker, &words("consume orders --group billing -n 1")), &["o-1"]);
}

#[test]
fn a_restart_removes_a_deleted_filter() {
    let project = Project::empty();
    let folder = project.folder.path().to_str().expect("a path in UTF-8");
    project.run_in(".", 0, &["init", folder, "--lang", "python"]);
    let filter = r#", where = "total_cents > 1000""#;
    project.edit("qwerq.toml", r#"name = "billing""#, &format!(r#"name = "billing"{filter}"#));
    let mut broker = Broker::start(&["--apply", &format!("{folder}/qwerq.toml")]);

    broker.kill();
    project.edit("qwerq.toml", filter, "");
    broker.restart();
    run_ok(&broker, &["publish", "orders", r#"{"id": "small", "totalCents": 990}"#]);
    contains_all(&run_ok(&broker, &words("consume orders --group billing -n 1")), &["small"]);
}

#[test]
fn the_language_is_required_unless_exactly_one_is_detected() {
    for project in [Project::empty(), existing("go.mod", GO_MOD, "package.json")] {
        let before = project.files();
        contains_all(&project.run_in(".", 2, &["init"]), &["--lang"]);
        assert_eq!(project.files(), before);

        let printed = project.run_in(".", 0, &["init", "my shop", "--lang", "python"]);
        contains_all(&printed, &["cd 'my shop'"]);
        project.run_in("my shop", 0, &["gen", "--check"]);
    }
}

mod slow_serial {
    use super::*;

    #[test]
    fn an_existing_project_delivers_an_order_in_typescript() {
        if tool::are_installed(&["npm"]) {
            deliver(&existing("package.json", "{}", "src/worker.ts"), "typescript");
        }
    }

    #[test]
    fn an_existing_project_delivers_an_order_in_go() {
        if !go::is_missing() {
            deliver(&existing("go.mod", GO_MOD, "queues/notes.txt"), "go");
        }
    }

    #[test]
    fn an_existing_project_delivers_an_order_in_rust() {
        deliver(&existing("Cargo.toml", CARGO_TOML, "src/lib.rs"), "rust");
    }
}
