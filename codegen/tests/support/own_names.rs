//! The names that generated code has of its own: whatever a schema calls its things, none of these
//! may get in their way.
//!
//! They are read from what is generated for a small schema, so that a template that gets a new name
//! brings it into the tests.

use std::{collections::BTreeSet, fs, path::Path};

use qwerq_codegen::{
    contract::{GoOptions, Language, TypeScriptOptions},
    generate,
};

/// Everything that a schema may have is called `sample`, to be told from what the templates add.
const SCHEMA: &str = "syntax = \"proto2\";
package sample;
import \"google/protobuf/wrappers.proto\";
message Sample {
  optional string sample_text = 1 [default = \"x\"];
  repeated bytes sample_list = 2;
  map<string, int64> sample_map = 3;
  oneof sample_choice { double sample_number = 4; Sample sample_inner = 5; }
  optional SampleKind sample_kind = 6 [default = SAMPLE_ZERO];
  optional google.protobuf.BoolValue sample_wrapper = 7;
  extensions 100 to 200;
}
enum SampleKind { SAMPLE_ZERO = 0; }
extend Sample { optional int32 sample_extension = 100; }
service SampleDesk { rpc SampleCall (Sample) returns (Sample); }
";

const QUEUES: &str = "[[queue]]\nname = \"sample\"\nmessage = \"sample.Sample\"\n\n[[queue]]\n\
    service = \"sample.SampleDesk\"\n";

/// The names in the code of all languages, without the runtimes'.
pub(crate) fn all() -> BTreeSet<String> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::write(dir.path().join("sample.proto"), SCHEMA).expect("writable");
    fs::write(dir.path().join("qwerq.toml"), QUEUES).expect("writable");
    let go = Language::Go(GoOptions::of("example.com/sample"));
    let mut names = BTreeSet::new();
    for language in [Language::Rust, Language::TypeScript(TypeScriptOptions::default()), go] {
        let output = generate(&super::request_in(language, dir.path()))
            .unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
        for file in output.files.iter().filter(|file| !file.path.starts_with(Path::new("qwerq"))) {
            names.extend(identifiers(&file.text));
        }
    }
    names.retain(|name| !name.to_lowercase().contains("sample"));
    names
}

/// The identifiers of a text, without those in comments and literals.
fn identifiers(text: &str) -> impl Iterator<Item = String> {
    let mut code = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(['/', '"', '`']) {
        code.push_str(&rest[..at]);
        code.push(' ');
        let (open, close) = match &rest.as_bytes()[at..] {
            [b'/', b'/', ..] => (2, "\n"),
            [b'/', b'*', ..] => (2, "*/"),
            [b'/', ..] => (1, ""),
            [b'`', ..] => (1, "`"),
            _ => (1, "\""),
        };
        let inner = &rest[at + open..];
        rest = inner.find(close).map_or("", |end| &inner[end + close.len()..]);
    }
    code.push_str(rest);
    let is_name = |word: &&str| word.starts_with(|c: char| c.is_ascii_alphabetic());
    let words = code
        .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .filter(is_name)
        .map(str::to_owned);
    words.collect::<Vec<_>>().into_iter()
}
