//! A current protoc accepts the proto output in every language, and javac accepts the Java output.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use qwerq_codegen::contract::{Language, ProtoOptions};
use qwerq_codegen::generate_with;
use qwerq_codegen::settings::Settings;
use qwerq_test_support::stubs::{Java, Protoc, succeed};

use crate::support::request_in;

/// The languages that protoc generates without a plugin, and that have no client of ours.
pub(super) const LANGUAGES: [&str; 5] = ["csharp", "java", "php", "python", "ruby"];

/// Without `base_namespace`, C# writes all files into one folder, where equal names collide.
pub(super) fn output_flag(language: &str, folder: &Path) -> String {
    let options = if language == "csharp" { "base_namespace=:" } else { "" };
    format!("--{language}_out={options}{}", folder.display())
}

/// Keywords, names that the generators derive from other names, and suffixes that Go reads.
const QUEUES: &str = "9lives 1 a-_.b A.B a.b class close connect descriptor empty list load_test \
    new-orders notify orders Orders orders-ack orders.batch orders.grpc orders.message orders-proto \
    orders.queue orders_subset orders.taken publish push.ios queues self to-string wait";

const CONTRACTS: [(&str, &str); 3] = [
    ("order.proto", "syntax = 'proto3'; package shop; message Order { message Line {} }"),
    ("bare.proto", "syntax = 'proto3'; message Bare {}"),
    (
        "tree.proto",
        "syntax = 'proto3'; package shop; import 'google/protobuf/timestamp.proto';
         message Node { Node next = 1; map<string, Node> named = 2; optional int32 n = 3;
           oneof kind { string text = 4; google.protobuf.Timestamp at = 5; } }",
    ),
];

/// A file whose subset proto3 cannot declare. PHP does not support it.
const LEGACY: &str = "syntax = 'proto2'; package old; enum Closed { ONE = 1; }
    message Old { required Closed closed = 1; optional string s = 2 [default = 'a\"b'];
      optional group Part = 3 { optional int32 x = 4; optional int32 y = 5; } }";

/// In this edition, each message decides whether its Java class is nested. Only Java is tested.
const EDITION_2024: &str = "edition = '2024'; package modern;
    import option 'google/protobuf/java_features.proto';
    message Flat {} message Nested { option features.(pb.java).nest_in_file_class = YES; }";

/// Generates the Java output of a project with all those queues and contracts into `out`.
fn generate(out: &Path, has_legacy: bool) {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let long = ["x".repeat(251), format!("{}y", "x".repeat(250))];
    let names = QUEUES.split_whitespace().chain(long.iter().map(String::as_str));
    let mut queues: Vec<_> = names.map(|name| (name, "shop.Order")).collect();
    queues.extend([("bare", "Bare"), ("lines", "shop.Order.Line"), ("next", "shop.Node")]);

    let mut settings = Settings::default();
    let reads = ["next.next.n", "named.text", "kind", "n"].map(str::to_owned);
    settings.subset.insert("next".to_owned(), reads.into());
    let groups = ["billing", "class", "group", "publish", "wait", "2nd"].map(str::to_owned);
    settings.groups.insert("orders".to_owned(), groups.into());
    let mut files = CONTRACTS.to_vec();
    if has_legacy {
        files.extend([("old.proto", LEGACY), ("modern_file.proto", EDITION_2024)]);
        queues.extend([("old", "old.Old"), ("flat", "modern.Flat"), ("nested", "modern.Nested")]);
        settings
            .subset
            .insert("old".to_owned(), ["closed", "s", "part.x"].map(str::to_owned).into());
    }

    let mut config =
        "[[queue]]\nname = 'jobs'\nmessage = 'Bare'\nresult = 'shop.Node'\n".to_owned();
    for (name, message) in queues {
        writeln!(config, "[[queue]]\nname = '{name}'\nmessage = '{message}'").expect("memory");
    }
    for (name, text) in files.into_iter().chain([("qwerq.toml", config.as_str())]) {
        fs::write(folder.path().join(name), text).expect("writable");
    }

    let request = request_in(Language::Java(ProtoOptions::default()), folder.path());
    let output = generate_with(&request, &settings).unwrap_or_else(|found| panic!("{found}"));
    output.write(out).expect("writable");
}

#[test]
fn protoc_generates_every_language_for_awkward_queue_names() {
    let Some(protoc) = Protoc::find() else { return };
    let out = tempfile::tempdir().expect("a temporary directory");
    generate(out.path(), false);
    for language in LANGUAGES {
        let mut command = protoc.command(&out.path().join("proto"));
        succeed(command.arg(output_flag(language, out.path())));
    }
}

#[test]
fn the_java_of_awkward_names_and_legacy_subsets_compiles_without_warnings() {
    let out = tempfile::tempdir().expect("a temporary directory");
    generate(out.path(), true);
    Java::build(&out.path().join("proto"), &[out.path().join("java")]);
}
