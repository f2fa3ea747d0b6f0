use std::fs;

use prost::Message;
use prost_types::FileDescriptorSet;
use tempfile::TempDir;

use super::*;

/// A folder with these files in it.
fn folder(files: &[(&str, &str)]) -> TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for (name, text) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("mkdir");
        fs::write(path, text).expect("write");
    }
    dir
}

/// Compiles `root` with `-I` for each of `includes`; what comes back is `ok: messages` or the error
/// with the folder's path removed.
fn outcome(dir: &TempDir, root: &str, includes: &[&str]) -> String {
    let includes: Vec<_> = includes.iter().map(|i| dir.path().join(i)).collect();
    match compile(&dir.path().join(root), &includes) {
        Ok(compiled) => format!("ok: {}", compiled.messages.join(" ")),
        Err(error) => {
            let real = fs::canonicalize(dir.path()).expect("the folder exists");
            error
                .to_string()
                .replace(&format!("{}/", dir.path().display()), "")
                .replace(&format!("{}", real.display()), "DIR")
        }
    }
}

/// Returns a set with this file and the field `edition`, which prost's type lacks.
fn in_edition_2023(file: &FileDescriptorProto) -> Vec<u8> {
    let mut file = file.encode_to_vec();
    prost::encoding::int32::encode(14, &1000, &mut file);
    qwerq_contracts::descriptor_set([&file.into()])
}

#[test]
fn imports_are_found_by_include_then_beside_the_file() {
    let dir = folder(&[
        (
            "protos/shop/v1/order.proto",
            "syntax = \"proto3\"; package shop.v1; import \"shop/v1/money.proto\"; import \
             \"google/protobuf/timestamp.proto\"; message Order { Money total = 1; map<string, \
             Money> by = 2; google.protobuf.Timestamp at = 3; message Line {} }",
        ),
        (
            "protos/shop/v1/money.proto",
            "syntax = \"proto3\"; package shop.v1; message Money { int64 units = 1; }",
        ),
        ("beside.proto", "syntax = \"proto3\"; import \"other.proto\"; message B { Other o = 1; }"),
        ("other.proto", "\u{feff}syntax = \"proto3\"; message Other {}"),
    ]);
    assert_eq!(
        outcome(&dir, "protos/shop/v1/order.proto", &["protos"]),
        "ok: shop.v1.Order shop.v1.Order.Line"
    );
    assert_eq!(outcome(&dir, "beside.proto", &[]), "ok: B");
    assert_eq!(outcome(&dir, "beside.proto", &["protos"]), "ok: B");

    let compiled =
        compile(&dir.path().join("protos/shop/v1/order.proto"), &[dir.path().join("protos")])
            .expect("compiles");
    assert!(compiled.has_message("google.protobuf.Timestamp"));
    let names: Vec<_> = compiled.sources.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["shop/v1/money.proto", "shop/v1/order.proto"]);
}

#[test]
fn errors_name_file_line_column_and_the_next_step_as_in_the_snapshot() {
    let dir = folder(&[
        (
            "shop/v1/order.proto",
            "syntax = \"proto3\";\npackage shop.v1;\nimport \"shop/v1/money.proto\";\n",
        ),
        ("shop/v1/money.proto", "syntax = \"proto3\";\npackage shop.v1;\n"),
        ("lost.proto", "syntax = \"proto3\";\nimport \"nowhere.proto\";\n"),
        ("parse.proto", "syntax = \"proto3\";\nmessage M {\n  strin g 1;\n}\n"),
        ("name.proto", "syntax = \"proto3\";\nmessage M {\n  Missing m = 1;\n}\n"),
        ("edition.proto", "// A comment.\n/* Another. */ edition = \"2022\";\n"),
        ("importer.proto", "syntax = \"proto3\";\nimport \"edition.proto\";\n"),
        ("cycle_a.proto", "syntax = \"proto3\";\nimport \"cycle_b.proto\";\n"),
        ("cycle_b.proto", "syntax = \"proto3\";\nimport \"cycle_a.proto\";\n"),
    ]);
    fs::write(dir.path().join("latin.proto"), b"syntax = \"proto3\";\n// \xe9\n").expect("write");
    let all: Vec<String> = [
        "shop/v1/order.proto",
        "lost.proto",
        "parse.proto",
        "name.proto",
        "edition.proto",
        "importer.proto",
        "cycle_a.proto",
        "latin.proto",
        "absent.proto",
    ]
    .iter()
    .map(|root| outcome(&dir, root, &[]))
    .collect();
    insta::assert_snapshot!(all.join("\n\n"));
}

#[test]
fn custom_options_survive() {
    let dir = folder(&[(
        "o.proto",
        "syntax = \"proto3\"; import \"google/protobuf/descriptor.proto\"; extend \
         google.protobuf.FieldOptions { string note = 50001; } message M { string a = 1 [(note) = \
         \"kept!\"]; }",
    )]);
    let compiled = compile(&dir.path().join("o.proto"), &[]).expect("compiles");
    assert!(compiled.descriptor_set.windows(5).any(|w| w == b"kept!"));
}

#[test]
fn a_descriptor_set_is_taken_as_it_is_and_completed() {
    let dir = folder(&[(
        "a.proto",
        "syntax = \"proto3\"; import \"google/protobuf/timestamp.proto\"; message A { \
         google.protobuf.Timestamp t = 1; } service S { rpc Get(A) returns (stream A); }",
    )]);
    let text = compile(&dir.path().join("a.proto"), &[]).expect("compiles");
    let mut set = FileDescriptorSet::decode(text.descriptor_set.as_slice()).expect("decodes");
    set.file.retain(|file| file.name() == "a.proto");
    let path = dir.path().join("a.binpb");
    fs::write(&path, set.encode_to_vec()).expect("write");
    let ready = compile(&path, &[]).expect("is accepted");
    assert_eq!(ready.messages, ["A"]);
    assert_eq!(ready.services, text.services);
    assert!(ready.services[0].methods[0].streaming);
    assert!(ready.has_message("google.protobuf.Timestamp"));

    set.file[0].syntax = Some("editions".to_owned());
    fs::write(&path, set.encode_to_vec()).expect("write");
    assert!(outcome(&dir, "a.binpb", &[]).contains("which this version does not know"));

    fs::write(&path, in_edition_2023(&set.file[0])).expect("write");
    assert_eq!(compile(&path, &[]).expect("editions are accepted").messages, ["A"]);

    set.file[0].dependency.push("gone.proto".to_owned());
    fs::write(&path, set.encode_to_vec()).expect("write");
    assert!(
        outcome(&dir, "a.binpb", &[])
            .contains("the import 'gone.proto' is not in the descriptor set")
    );

    fs::write(&path, b"hello, this is not one").expect("write");
    assert!(outcome(&dir, "a.binpb", &[]).contains("this is not a FileDescriptorSet"));
}

#[test]
fn a_malformed_descriptor_set_is_refused_with_the_name_of_its_defect() {
    const SOUND: &str = r#"
        syntax = "proto2";
        package shop.v1;
        message Order {
            required string id = 1;
            map<string, Line> lines = 2;
            oneof way { bool pickup = 3; Address address = 4; }
            repeated group Note = 5 { optional bytes text = 1 [default = "\001\n\"x"]; }
            optional Status status = 6 [default = PAID];
            optional double weight = 7 [default = -inf];
            extensions 100 to max;
        }
        message Line { optional int32 count = 1 [default = -1]; }
        message Address { message Place { optional Address of = 1; } }
        enum Status { option allow_alias = true; OPEN = 0; PAID = 1; SETTLED = 1; }
        extend Order { repeated Line more = 100; }
        service Desk { rpc Take (Order) returns (Line); }
    "#;
    type Edit = fn(&mut FileDescriptorProto);
    fn text(text: &str) -> Option<String> {
        Some(text.to_owned())
    }

    let files = [("shop/order.proto".to_owned(), SOUND.to_owned())].into();
    let sound = compile_texts("shop/order.proto", &files).expect("it compiles").descriptor_set;
    read_descriptor_set(&sound, "set").expect("the compiler's output is sound");

    let cases: &[(Edit, &str)] = &[
        (|file| file.name = text("../order.proto"), "is not a file name relative to a folder"),
        (|file| file.package = text("shop.v 1"), "a name must start with a letter"),
        (|file| file.message_type[0].field[0].name = None, "a name must start with a letter"),
        (|file| file.enum_type[0].value[0].name = text("A;"), "a name must start with a letter"),
        (|file| file.enum_type[0].value[0].name = text("Line"), "shop.v1.Line"),
        (|file| file.service[0].method[0].name = text("Take()"), "is not a valid identifier"),
        (|file| file.message_type[1].field[0].default_value = text("x"), "'x'"),
        (|file| file.message_type[0].field[5].default_value = text("GONE"), "GONE"),
        (|file| file.message_type[0].field[3].type_name = text(".shop.v1.Gone"), "shop.v1.Gone"),
        (|file| file.service[0].method[0].input_type = text(".shop.v1.Status"), "shop.v1.Status"),
        (|file| file.message_type[0].field[3].type_name = text("Address"), "not fully qualified"),
        (|file| file.message_type[0].field[3].r#type = None, "not fully qualified"),
        (|file| file.service[0].method[0].input_type = text("Order"), "not fully qualified"),
        (|file| file.extension[0].extendee = text(".Order"), "refers to `Order`"),
        (|file| file.message_type[0].field[0].number = Some(0), "the number 0 must be between"),
        (|file| file.message_type[0].field[0].number = Some(2), "two fields with the number 2"),
        (|file| file.message_type[0].field[0].oneof_index = Some(9), "its oneof does not exist"),
        (|file| drop(file.message_type[0].nested_type[0].field.pop()), "a map entry must have"),
        (|file| file.enum_type[0].options = None, "already been used"),
        (|file| file.enum_type[0].value.clear(), "an enum must have at least one value"),
    ];
    for (edit, why) in cases {
        let mut set = FileDescriptorSet::decode(sound.as_slice()).expect("a set");
        edit(&mut set.file[0]);
        let as_proto2 = set.encode_to_vec();
        set.file[0].syntax = text("editions");
        for bytes in [as_proto2, in_edition_2023(&set.file[0])] {
            let error = read_descriptor_set(&bytes, "set").expect_err(why).to_string();
            assert!(error.contains(why), "{error}");
        }
    }
}
