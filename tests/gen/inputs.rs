//! Which files `gen` reads, under which import paths, and what it reports about them.

use std::fs;

use prost::Message;

use crate::support::broker::Broker;
use crate::support::cli::contains_all;
use crate::support::project::{NOBODY, Project, order};

const CONFIG: &str = "[[queue]]\nname = 'orders'\nmessage = 'shop.v1.Order'\n\
    [[output]]\nlang = 'typescript'\nout = 'queues'\n";

const BUF_V2: &str = "version: v2\r\nmodules:\r\n- path: ./common # shared\r\n\
    - { path: 'orders', excludes: [orders/drafts] }\r\n";

const BOTH: [&str; 2] = ["acme/money", "shop/order"];

/// Returns a project with two modules. `top` goes at the top of qwerq.toml.
fn modules(top: &str) -> Project {
    let project = Project::new(&format!("{top}\n{CONFIG}"));
    project.write("common/acme/money.proto", "syntax = 'proto3'; package acme; message Money {}");
    let text = order("acme.Money total = 2;") + "import 'acme/money.proto';";
    project.write("orders/shop/order.proto", &text);
    project.write("orders/drafts/draft.proto", "not protobuf");
    project
}

/// Returns the paths of the generated message files, without their suffix.
fn generated(project: &Project) -> Vec<String> {
    let manifest = project.read("queues/.qwerq-gen");
    let stems = manifest.lines().filter_map(|line| line.strip_suffix("_pb.ts"));
    stems.filter(|stem| !stem.starts_with("qwerq/")).map(str::to_owned).collect()
}

#[test]
fn modules_come_from_buf_or_from_a_list() {
    let v1 = [
        ("buf.work.yaml", "version: v1\ndirectories:\n  - common\n  - orders\n"),
        ("orders/buf.yaml", "version: v1\nbuild:\n  excludes:\n    - drafts\n"),
    ];
    let includes = BUF_V2.replace("excludes: [orders/drafts]", "includes: [orders/shop]");
    for (top, files) in [
        ("", &[("buf.yaml", BUF_V2), ("tools/stray.proto", "not protobuf")][..]),
        ("", &[("buf.yaml", &includes)]),
        ("from = 'orders'", &[("buf.yaml", BUF_V2)]),
        ("", &v1),
        ("from = 'orders'", &v1),
        ("from = ['common', 'orders']\nexclude = ['orders/drafts']", &[]),
    ] {
        let project = modules(top);
        for (name, text) in files {
            project.write(name, text);
        }
        project.ok(NOBODY, &[]);
        assert_eq!(generated(&project), BOTH, "{top} {files:?}");
        project.ok(NOBODY, &["--check"]);
    }
}

#[test]
fn mistakes_in_a_workspace_name_their_files() {
    let project = modules("");
    project.write("buf.yaml", "version: v2\nmodules: [\n");
    contains_all(&project.exits_with(1, NOBODY, &[]), &["buf.yaml:", "invalid YAML"]);

    project.write("buf.yaml", &format!("{BUF_V2}- path: billing\n"));
    contains_all(&project.exits_with(0, NOBODY, &[]), &["warning", "billing does not exist"]);

    project.write("buf.yaml", BUF_V2);
    project.write("orders/acme/money.proto", "syntax = 'proto3';");
    contains_all(
        &project.exits_with(1, NOBODY, &[]),
        &["common/acme/money.proto", "same import path"],
    );
}

#[test]
fn an_existing_output_keeps_paths_that_buf_would_change() {
    for args in [&[][..], &["--lang", "ts", "--out", "queues", "--from", "."]] {
        let config = if args.is_empty() { CONFIG } else { "" };
        let project = Project::new(config);
        project.write("proto/shop/order.proto", &order(""));
        project.exits_with(0, NOBODY, args);
        project.write("buf.yaml", "version: v2\nmodules:\n  - path: proto\n");
        contains_all(&project.exits_with(0, NOBODY, args), &["buf.yaml is ignored", "`from`"]);
        assert_eq!(generated(&project), ["proto/shop/order"]);

        project.write("qwerq.toml", &format!("from = ['proto']\n{CONFIG}"));
        project.ok(NOBODY, &[]);
        assert_eq!(generated(&project), ["shop/order"]);
    }
}

const EXCLUDES_INTERNAL: &str = "version: v1\nbuild:\n  excludes:\n    - internal\n";

/// Returns a project with a message and an enum in the folder `internal`, and no buf.yaml.
fn with_internal_files(lang: &str) -> Project {
    let project = Project::new(&CONFIG.replace("typescript", lang));
    project.write("go.mod", "module example.com/shop\n");
    project.write("order.proto", &order(""));
    project.write("internal/mark.proto", "syntax = 'proto3'; package own; message Mark {}");
    project.write("internal/step.proto", "syntax = 'proto3'; package own; enum Step { A = 0; }");
    project
}

#[test]
fn an_existing_output_keeps_the_files_that_buf_excludes() {
    for lang in ["typescript", "python", "go", "rust"] {
        let project = with_internal_files(lang);
        project.ok(NOBODY, &[]);
        let manifest = project.read("queues/.qwerq-gen");

        // The draft was never generated, so it stays out.
        project.write("buf.yaml", EXCLUDES_INTERNAL);
        project.write("internal/draft.proto", "syntax = 'proto3'; package draft; message Draft {}");
        let printed = project.exits_with(0, NOBODY, &["--check"]);
        contains_all(&printed, &["warning", "kept", "internal/mark.proto, internal/step.proto"]);

        project.write(
            "qwerq.toml",
            &format!("exclude = ['internal']\n{}", project.read("qwerq.toml")),
        );
        project.ok(NOBODY, &[]);
        assert_ne!(project.read("queues/.qwerq-gen"), manifest, "{lang}");
    }
}

#[test]
fn a_new_output_names_the_files_that_buf_excludes() {
    let project = with_internal_files("typescript");
    project.write("buf.yaml", EXCLUDES_INTERNAL);
    contains_all(&project.exits_with(0, NOBODY, &[]), &["warning", "internal/mark.proto"]);
    assert_eq!(generated(&project), ["order"]);
    project.ok(NOBODY, &["--check"]);
}

#[test]
fn an_excluded_file_is_not_kept_if_it_would_make_gen_fail() {
    for (text, expected) in [
        ("not protobuf".to_owned(), &["internal/step", "order"][..]),
        (order("bool differs = 9;"), &["order"]),
    ] {
        let project = with_internal_files("typescript");
        project.ok(NOBODY, &[]);
        project.write("buf.yaml", EXCLUDES_INTERNAL);
        project.write("internal/mark.proto", &text);
        project.exits_with(0, NOBODY, &[]);
        assert_eq!(generated(&project), expected);
    }
}

#[test]
fn a_project_without_outputs_registers_the_same_names_as_without_buf() {
    let (queue, output) = CONFIG.split_at(CONFIG.find("[[output]]").expect("it has an output"));
    for (imports_other_module, expected) in [(false, &["orders/shop/order"][..]), (true, &BOTH[..])]
    {
        let owner = modules("");
        owner.write("qwerq.toml", queue);
        owner.write("buf.yaml", BUF_V2);
        if !imports_other_module {
            owner.write("orders/shop/order.proto", &order(""));
        }
        let broker = Broker::start(&[]);
        owner.run_in(".", 0, &["apply", "--broker", &broker.broker()]);

        let consumer = Project::new(output);
        consumer.ok(&broker.broker(), &[]);
        assert_eq!(generated(&consumer), expected);
    }
}

#[test]
fn a_project_without_outputs_keeps_bufs_names_if_a_module_supplies_google_api() {
    let (queue, output) = CONFIG.split_at(CONFIG.find("[[output]]").expect("it has an output"));
    let owner = modules("");
    owner.write("qwerq.toml", queue);
    owner.write("buf.yaml", BUF_V2);
    let body = "syntax = 'proto3'; package google.api; message HttpBody {}";
    owner.write("common/google/api/httpbody.proto", body);
    let text = order("google.api.HttpBody body = 2;") + "import 'google/api/httpbody.proto';";
    owner.write("orders/shop/order.proto", &text);

    let broker = Broker::start(&[]);
    owner.run_in(".", 0, &["apply", "--broker", &broker.broker()]);

    let consumer = Project::new(output);
    consumer.ok(&broker.broker(), &[]);
    assert_eq!(generated(&consumer), ["google/api/httpbody", "shop/order"]);
}

#[derive(Message)]
struct Image {
    #[prost(bytes = "vec", repeated, tag = "1")]
    files: Vec<Vec<u8>>,
}

#[test]
fn an_image_gives_the_same_code_as_its_sources() {
    let sources = modules("");
    sources.write("buf.yaml", BUF_V2);
    sources.ok(NOBODY, &[]);

    let project = Project::new(&format!("from = 'image.bin'\n{CONFIG}"));
    let set = fs::read(sources.path("qwerq.descriptors.binpb")).expect("it was written");
    let mut image = Image::decode(set.as_slice()).expect("it is a descriptor set");
    for file in &mut image.files {
        // buf adds field 8042, here with `is_import: false`.
        file.extend([0xd2, 0xf6, 0x03, 0x02, 0x08, 0x00]);
    }

    fs::write(project.path("image.bin"), image.encode_to_vec()).expect("the folder is writable");
    project.ok(NOBODY, &[]);
    for file in ["qwerq.lock", "queues/shop/order_pb.ts"] {
        assert_eq!(project.read(file), sources.read(file));
    }
    project.run_in(".", 0, &["apply", "--broker", &Broker::start(&[]).broker()]);
}

#[test]
fn a_missing_import_is_reported_once_with_the_way_to_get_it() {
    let project = Project::new(CONFIG);
    project.write("buf.yaml", "version: v2\ndeps:\n  - buf.build/acme/money\n");
    project.write("order.proto", &(order("") + "import 'acme/money.proto';"));
    project.write("other.proto", "syntax = 'proto3'; import 'acme/money.proto';");
    let printed = project.run_in(".", 1, &["apply"]);
    contains_all(&printed, &["buf export buf.build/acme/money", "`include`"]);
    assert_eq!(printed.matches("not found").count(), 1, "{printed}");
    assert!(!printed.contains("-I "), "{printed}");
}

#[test]
fn installed_packages_are_skipped_unless_a_queue_needs_them() {
    let project = Project::new(CONFIG);
    for file in
        ["env/pyvenv.cfg", "env/a.proto", "lib/site-packages/b.proto", "go.mod", "vendor/c.proto"]
    {
        project.write(file, "not protobuf");
    }
    project.write("acme/vendor/vendor.proto", "syntax = 'proto3'; message Vendor {}");
    project.write("vendor/shop/order.proto", &order(""));
    project.ok(NOBODY, &[]);
    assert_eq!(generated(&project), ["acme/vendor/vendor", "vendor/shop/order"]);
}

#[test]
fn googles_common_types_are_bundled_and_a_copy_takes_precedence() {
    let project = Project::new(CONFIG);
    let mut text = order("google.type.Date due = 2; google.rpc.Status status = 3;");
    let bundled = crate::support::root().join("codegen/bundled");
    for path in qwerq_codegen::folder::files(&bundled).expect("the folder exists") {
        text += &format!("import {:?};\n", path.strip_prefix(&bundled).expect("it is inside"));
    }
    project.write("order.proto", &text);
    project.ok(NOBODY, &[]);
    contains_all(&project.read("queues/google/type/date_pb.ts"), &["year", "Apache License"]);
    project.run_in(".", 0, &["apply", "--broker", &Broker::start(&[]).broker()]);

    let copy = "syntax = 'proto3'; package google.type; message Date { int32 epoch = 1; }";
    project.write("google/type/date.proto", copy);
    project.ok(NOBODY, &[]);
    contains_all(&project.read("queues/google/type/date_pb.ts"), &["epoch"]);
}

#[test]
fn a_rule_that_does_not_fit_its_field_is_reported() {
    let project = Project::new(CONFIG);
    let text = order("int64 total = 2 [(buf.validate.field).int32.gt = 0];");
    project.write("order.proto", &(text + "import 'buf/validate/validate.proto';"));
    contains_all(&project.exits_with(0, NOBODY, &[]), &["warning", "order.proto:7", "Order.total"]);
}

#[test]
fn a_stale_output_of_another_version_is_reported_in_one_line() {
    let project = Project::new(CONFIG);
    project.write("order.proto", &order(""));
    project.ok(NOBODY, &[]);
    project.edit("queues/.qwerq-gen", env!("CARGO_PKG_VERSION"), "0.0.7");
    project.ok(NOBODY, &["--check"]);

    project.edit("queues/queues.ts", "export", "export ");
    let checked = project.command(NOBODY, &["--check"]);
    let error = crate::support::cli::stderr(&checked);
    assert_eq!((checked.status.code(), error.lines().count()), (Some(1), 1), "{error}");
    contains_all(&error, &["0.0.7", env!("CARGO_PKG_VERSION")]);
}

#[test]
fn an_import_under_another_root_gets_a_hint_to_set_from() {
    for (buf, root) in [(None, "api/proto"), (Some("version: v2\nmodules: [{path: proto}]"), "api")]
    {
        let project = Project::new(CONFIG);
        buf.inspect(|text| project.write("api/buf.yaml", text));
        project.write("api/proto/acme/money.proto", "syntax = 'proto3'; message Money {}");
        project.write("api/proto/shop/order.proto", &(order("") + "import 'acme/money.proto';"));
        let from = format!("from = \"{root}\"");
        contains_all(&project.exits_with(1, NOBODY, &[]), &[&from]);

        project.write("qwerq.toml", &format!("{from}\n{CONFIG}"));
        project.ok(NOBODY, &[]);
        assert_eq!(generated(&project), BOTH);
    }
}

#[test]
fn google_api_is_bundled_and_a_copy_takes_precedence() {
    let project = Project::new(CONFIG);
    let field = "string note = 2 [(google.api.field_behavior) = REQUIRED];";
    project.write("order.proto", &(order(field) + "import 'google/api/field_behavior.proto';"));
    project.ok(NOBODY, &[]);
    let bundled = project.read("qwerq.lock");

    let copy = "syntax = 'proto3'; package google.api; import 'google/protobuf/descriptor.proto';
        enum Behavior { NONE = 0; REQUIRED = 7; }
        extend google.protobuf.FieldOptions { Behavior field_behavior = 1052; }";
    project.write("google/api/field_behavior.proto", copy);
    project.ok(NOBODY, &[]);
    assert_ne!(project.read("qwerq.lock"), bundled);
    contains_all(&project.read("queues/google/api/field_behavior_pb.ts"), &["REQUIRED = 7"]);
}
