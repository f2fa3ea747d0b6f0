//! Text of a contract stays text in the code of every language: comments, default values, and the
//! names of files and Go packages.

use prost::Message;
use prost_types::{FileDescriptorProto, FileDescriptorSet};
use qwerq_codegen::contract::{
    GoOptions, Language, ProtoOptions, Request, Runtime, TypeScriptOptions,
};
use qwerq_codegen::diagnostic::Diagnostics;
use qwerq_codegen::generate;
use qwerq_proto::printable;

use crate::support;
use qwerq_test_support::rng::Rng;

const SHOP: &str = "syntax = \"proto2\";
package shop;
message Order {
  optional string id = 1 [default = \"x\"];
  oneof by { string card = 2; }
  enum State { NEW = 0; }
}
service Shop { rpc Place(Order) returns (Order); }";

/// What comments are made of: controls of each kind, wide blanks, and marks that mean something to
/// a language or its documentation.
const PIECES: &[&str] = &[
    "\n",
    "\n",
    "\n\n",
    " ",
    "    ",
    "\t",
    "\r",
    "\r\n",
    "\0",
    "\u{1b}",
    "\u{c}",
    "\u{7f}",
    "\u{85}",
    "\u{2028}",
    "\u{2029}",
    "\u{202e}",
    "\u{2066}",
    "\u{feff}",
    "\u{3000}",
    "\u{3000}\u{3000}",
    "\u{a0}",
    "注文",
    "word",
    "- ",
    "1. ",
    "# ",
    "> ",
    "```",
    "*/",
    "\"\"\"",
    "\\",
];

fn languages() -> [Language; 5] {
    let go = GoOptions { runtime: Runtime::Package, ..GoOptions::of("example.com/shop") };
    let typescript =
        TypeScriptOptions { runtime: Runtime::Package, ..TypeScriptOptions::default() };
    [
        Language::Rust,
        Language::Go(go),
        Language::Python(Runtime::Package),
        Language::TypeScript(typescript),
        Language::Proto(ProtoOptions::default()),
    ]
}

/// Paths and texts of the output for [`SHOP`] after a change of its descriptor, as a client can
/// register it.
fn emitted(
    language: &Language,
    change: impl FnOnce(&mut FileDescriptorProto),
) -> Result<String, Diagnostics> {
    let folder = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(folder.path().join("shop.proto"), SHOP).expect("writable");
    let request = support::request_in(language.clone(), folder.path());
    let mut types = request.types.expect("a folder's types");
    let mut set = FileDescriptorSet::decode(types.descriptor_set).expect("a descriptor set");
    change(&mut set.file[0]);
    types.roots = vec![set.file[0].name().to_owned()];
    types.descriptor_set = set.encode_to_vec().into();
    let output = generate(&Request { types: Some(types), ..request })?;
    Ok(output.files.iter().map(|file| format!("{}\n{}", file.path.display(), file.text)).collect())
}

/// The output when every element has comments that `comment` gives.
fn commented(language: &Language, mut comment: impl FnMut() -> String) -> String {
    let emitted = emitted(language, |file| {
        for location in &mut file.source_code_info.as_mut().expect("it came from text").location {
            (location.leading_comments, location.trailing_comments) =
                (Some(comment()), Some(comment()));
            location.leading_detached_comments = vec![comment()];
        }
    });
    emitted.unwrap_or_else(|diagnostics| panic!("{language:?}: {diagnostics}"))
}

fn has_controls(text: &str) -> bool {
    text.contains(|c| printable::is_control(c) && !matches!(c, '\n' | '\t'))
}

#[test]
fn any_comment_gives_code_without_control_characters() {
    for seed in 0..40 {
        let mut rng = Rng::new(seed);
        for language in languages() {
            let code =
                commented(&language, || (0..rng.below(16)).map(|_| rng.pick(PIECES)).collect());
            assert!(!has_controls(&code), "seed {seed}: {code:?}");
        }
    }
}

#[test]
fn a_comment_keeps_its_words() {
    for language in languages() {
        let code = commented(&language, || {
            "\u{3000}\u{3000}注文\r\n\n\u{a0}\u{a0}\u{a0}An or\u{feff}der\rof ours.\n".to_owned()
        });
        assert!(code.contains("注文") && code.contains("An order of ours."), "{code}");
    }
}

#[test]
fn a_comment_never_becomes_a_directive_or_a_doc_test() {
    let [rust, go, _, typescript, _] = languages();
    for (language, comment, forbidden) in [
        (&go, "go:generate echo", "//go:generate"),
        (&go, "go:build ignore", "//go:build"),
        (&go, " +build ignore", "// +build"),
        (&go, "line other.go:1", "//line "),
        (&typescript, "/ <reference path=\"other.ts\" />", "/// <reference"),
        (&rust, " ```edition2021\n run();\n ```", "```edition2021"),
        (&rust, " ```text,rust\n run();\n ```", "```text,rust"),
        (&rust, " > ```\n > run();\n > ```", "> ```"),
        (&rust, " - ```\n   run();", "- ```"),
        (&rust, " -\n   ```\n run();\n ```\n more();", "/// -\n"),
        (&rust, " - a\n   ```\n run();\n ```", "/// run();"),
        (&rust, " >      run();", ">     run();"),
        (&rust, " Like:\n\n      ```\n      run();\n      ```", "    ```"),
        (&rust, " # Title\n     run();", "    run();"),
    ] {
        let code = commented(language, || format!("{comment}\n"));
        assert!(!code.contains(forbidden), "{code}");
    }
}

#[test]
fn default_values_and_options_stay_text() {
    const TEXT: &str = "a\u{1b}\r\u{85}\u{2028}\u{202e}\u{feff}*/`\"\nforged";
    for language in languages() {
        for go_package in [
            format!("example.com/shop/a;{TEXT}"),
            format!("example.com/shop/{TEXT}"),
            "example.com/shop/../up".to_owned(),
        ] {
            let code = emitted(&language, |file| {
                let field = &mut file.message_type[0].field[0];
                (field.default_value, field.json_name) =
                    (Some(TEXT.to_owned()), Some(TEXT.to_owned()));
                file.options.get_or_insert_default().go_package = Some(go_package);
            });
            let code = code.unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
            assert!(
                !has_controls(&code) && !code.contains("\nforged") && !code.contains("../up/"),
                "{code}"
            );
        }
    }
}

#[test]
fn a_control_character_in_a_file_name_is_refused_if_code_would_contain_it() {
    for language in languages() {
        for name in ["a\nforged.proto", "a\u{2028}forged.proto", "a\u{202e}forged.proto"] {
            match emitted(&language, |file| file.name = Some(name.to_owned())) {
                Ok(code) => assert!(!code.contains("forged"), "{code}"),
                Err(refused) => {
                    assert!(
                        refused.to_string().contains("cannot be a path")
                            && !refused.to_string().contains(name),
                        "{refused}"
                    )
                }
            }
        }
    }
}

#[test]
fn a_method_name_cannot_inject_a_line() {
    for language in languages() {
        let code = emitted(&language, |file| {
            file.service[0].method[0].name = Some("a\nforged".to_owned())
        });
        let said = code.unwrap_or_else(|refused| refused.to_string());
        assert!(!said.contains("\nforged"), "{said}");
    }
}
