//! Printed descriptors compile back to the same contract. The workspace's `tests/contracts/text.rs`
//! checks this with protoc.

use crate::compile;

use prost::Message as _;
use prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet};
use qwerq_contracts::Contract;
use qwerq_contracts::proto_text::print;

const SHOP: &[u8] = include_bytes!("../../../tests/data/contracts/shop.protoc.binpb");
const EDITIONS: &[u8] = include_bytes!("../../../tests/data/contracts/editions.protoc.binpb");

#[test]
fn text_compiles_to_the_contract_that_was_printed() {
    let files = print(SHOP).expect("text can say it");
    let names: Vec<&str> = files.iter().map(|file| file.path.as_str()).collect();
    assert_eq!(names, ["custom.proto", "legacy.proto", "shop.proto"]);
    let sources: Vec<(&str, &str)> =
        files.iter().map(|file| (file.path.as_str(), file.text.as_str())).collect();
    let fingerprint = |set: &[u8]| {
        *Contract::compile(set, "shop.v1.Order", None).expect("a contract").fingerprint()
    };
    assert_eq!(fingerprint(&compile::compile_sources(&sources)), fingerprint(SHOP));
}

#[test]
fn editions_are_printed_with_their_features() {
    let files = print(EDITIONS).expect("text can say it");
    let [file] = files.as_slice() else { panic!("one file: {files:?}") };
    assert!(
        file.text.starts_with(
            "edition = \"2023\";\npackage ed;\noption features = { enum_type: CLOSED };\n"
        ),
        "{}",
        file.text
    );
    for line in [
        "  string id = 1 [features = { field_presence: LEGACY_REQUIRED }];\n",
        "  repeated .ed.Part parts = 4 [features = { message_encoding: DELIMITED }];\n",
        "  repeated int32 loose = 5 [features = { repeated_field_encoding: EXPANDED }];\n",
        "  option features = { enum_type: OPEN };\n",
    ] {
        assert!(file.text.contains(line), "{line} is not in\n{}", file.text);
    }
}

#[test]
fn features_are_printed_despite_an_old_descriptor_proto() {
    let options = [
        "FileOptions",
        "MessageOptions",
        "FieldOptions",
        "OneofOptions",
        "EnumOptions",
        "EnumValueOptions",
    ];
    let old = FileDescriptorProto {
        name: Some("google/protobuf/descriptor.proto".to_owned()),
        package: Some("google.protobuf".to_owned()),
        message_type: options
            .map(|name| DescriptorProto {
                name: Some(name.to_owned()),
                ..DescriptorProto::default()
            })
            .into(),
        ..FileDescriptorProto::default()
    };

    // Two encoded sets in a row are one set.
    let set = [FileDescriptorSet { file: vec![old] }.encode_to_vec(), EDITIONS.to_vec()].concat();
    let files = print(&set).expect("text can say it");
    let [file] = files.as_slice() else { panic!("one file: {files:?}") };
    for line in [
        "option features = { enum_type: CLOSED };\n",
        "  string id = 1 [features = { field_presence: LEGACY_REQUIRED }];\n",
    ] {
        assert!(file.text.contains(line), "{line} is not in\n{}", file.text);
    }
}

#[test]
fn printing_fails_for_an_invalid_method_name() {
    use prost_types::{
        DescriptorProto, FileDescriptorProto, FileDescriptorSet, MethodDescriptorProto,
        ServiceDescriptorProto,
    };
    let text = |text: &str| Some(text.to_owned());
    let method = MethodDescriptorProto {
        name: text("Get\nforged"),
        input_type: text(".A"),
        output_type: text(".A"),
        ..Default::default()
    };
    let file = FileDescriptorProto {
        name: text("a.proto"),
        message_type: vec![DescriptorProto { name: text("A"), ..Default::default() }],
        service: vec![ServiceDescriptorProto {
            name: text("Shop"),
            method: vec![method],
            ..Default::default()
        }],
        ..Default::default()
    };
    let why =
        print(&prost::Message::encode_to_vec(&FileDescriptorSet { file: vec![file] })).unwrap_err();
    assert!(why.contains(r#""Get\nforged", which is not an identifier"#), "{why}");
}
