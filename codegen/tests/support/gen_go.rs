//! protoc-gen-go decides the code and the words of its comments, gofmt whether the layout is
//! acceptable, and `go vet` whether it compiles.
//!
//! The plugin is built from the version that the runtime's go.mod pins. Without Go tests are
//! skipped by name, in CI they fail.

use std::{
    cell::OnceCell,
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
};

use prost::{
    DecodeError, Message,
    bytes::Bytes,
    encoding::{DecodeContext, WireType, decode_key, skip_field},
};
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, ReflectMessage};
use prost_types::FileDescriptorProto;
use qwerq_codegen::{
    contract::{GoOptions, Language, TypeSource},
    output::{Output, OutputFile},
};
use qwerq_contracts::descriptor_pool;
use qwerq_contracts::editions::{FileFeatures, Syntax};
use qwerq_test_support::go;

use super::plugin::{self, PluginRequest, RawFiles};

const MODULE: &str = "example.com/shop/queues";

/// Go with an output folder `queues` in the module `example.com/shop`.
pub(crate) fn language() -> Language {
    Language::Go(GoOptions::of(MODULE))
}

/// The folder of the runtime, a Go module.
pub(crate) fn runtime() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../sdk-templates/go/runtime")
}

/// The version that the runtime's go.mod pins.
fn protoc_gen_go() -> &'static Path {
    static PLUGIN: OnceLock<PathBuf> = OnceLock::new();
    PLUGIN.get_or_init(|| {
        let plugin = Path::new(env!("CARGO_TARGET_TMPDIR")).join("protoc-gen-go");
        let built = Command::new("go")
            .args(["build", "-o"])
            .arg(&plugin)
            .arg("google.golang.org/protobuf/cmd/protoc-gen-go")
            .current_dir(runtime())
            .status()
            .expect("go starts");
        assert!(built.success(), "protoc-gen-go does not build");
        plugin
    })
}

/// What protoc-gen-go makes of the files that we emitted, by the name of the .proto file. It gets
/// our import paths.
fn oracle(types: &TypeSource, ours: &BTreeMap<String, &OutputFile>) -> BTreeMap<String, String> {
    let mapping: Vec<String> = ours
        .iter()
        .map(|(proto, file)| {
            let folder = file.path.parent().expect("a package's folder").display();
            let package = file
                .text
                .lines()
                .find_map(|line| line.strip_prefix("package "))
                .expect("a package line");
            format!("M{proto}={MODULE}/{folder};{package}")
        })
        .collect();
    let request = PluginRequest {
        file_to_generate: types
            .roots
            .iter()
            .filter(|root| ours.contains_key(*root))
            .cloned()
            .collect(),
        parameter: format!(
            "paths=source_relative,default_api_level=API_OPEN,{}",
            mapping.join(",")
        ),
        proto_file: RawFiles::decode(types.descriptor_set.clone()).expect("a descriptor set").file,
    };
    let theirs = plugin::run(Command::new(protoc_gen_go()), &request);
    theirs.into_iter().map(|file| (file.name.replace(".pb.go", ".proto"), file.content)).collect()
}

/// The text without what the two say about themselves: who made it, and from what.
fn body(text: &str) -> String {
    let (head, rest) = text.split_once("\npackage ").expect("a package line");
    let ours =
        ["// Code generated", "// versions:", "// \tprotoc", "// \tprotobuf-go", "// source: "];
    let head = head.lines().filter(|line| {
        !ours.iter().any(|start| line.starts_with(start))
            && !line.ends_with(" is a deprecated file.")
    });
    let head: Vec<&str> = head.skip_while(|line| line.is_empty()).collect();
    let mut lines = head.join("\n").trim_end().to_owned();
    while lines.contains("\n\n\n") {
        lines = lines.replace("\n\n\n", "\n\n");
    }
    format!("{lines}\n\npackage {rest}")
}

/// A file's text in two parts: the descriptor that it embeds, and all else.
///
/// Of the plugin's blank imports those are left out that only bring options: their files are not
/// emitted.
fn parts(text: &str) -> (Vec<u8>, String) {
    let text = body(text);
    let (before, rest) = text.split_once("_rawDesc = \"\"").expect("a descriptor");
    let (literal, after) = rest.split_once("\n\n").expect("something behind the descriptor");
    let bytes = literal
        .lines()
        .flat_map(|line| unquote(line.trim().trim_end_matches(" +")))
        .collect::<Vec<u8>>();
    let is_foreign = |line: &str| {
        line.starts_with("\t_ \"")
            && !line.contains(MODULE)
            && !line.contains("google.golang.org/protobuf/")
    };
    let before: Vec<&str> = before.lines().filter(|line| !is_foreign(line)).collect();
    (bytes, without_layout(&format!("{}\n\n{after}", before.join("\n"))))
}

/// Removes the layout in which we may differ from the plugin: the spacing between tokens and between
/// the entries of a literal, and everything about a comment on its own lines except for its words.
/// These are sorted, because gofmt moves link definitions and directives to the end of a comment.
fn without_layout(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    let mut words: Vec<&str> = Vec::new();
    let mut follows_entry = false;
    for line in text.lines() {
        let (code, comment) = split_comment(line);
        if code.is_empty() && !line.is_empty() {
            words.extend(comment.split(|c: char| !c.is_alphanumeric()).filter(|w| !w.is_empty()));
            continue;
        }
        if line.is_empty() && follows_entry {
            continue;
        }

        if !words.is_empty() {
            words.sort_unstable();
            lines.push(format!("// {}", words.join(" ")));
            words.clear();
        }
        follows_entry = code.ends_with(',');
        lines.push(format!("{code} {}", comment.trim()));
    }
    lines.join("\n")
}

/// Returns a line's code, with single spaces outside of string literals, and the text after `//`.
fn split_comment(line: &str) -> (String, &str) {
    let mut code = String::new();
    let mut open_quote = None;
    let mut is_escaped = false;
    for (at, character) in line.char_indices() {
        match open_quote {
            Some(_) if is_escaped => is_escaped = false,
            Some('"') if character == '\\' => is_escaped = true,
            Some(quote) if character == quote => open_quote = None,
            None if line[at..].starts_with("//") => {
                return (code.trim_end().to_owned(), &line[at + 2..]);
            }
            None if character == ' ' && code.ends_with(' ') => continue,
            None if matches!(character, '"' | '`') => open_quote = Some(character),
            _ => {}
        }
        code.push(character);
    }
    (code, "")
}

/// Whether descriptors differ in more than the order of fields. Where custom options are messages
/// the plugin writes them anew, so that they are compared by what they mean; `pool` knows them.
fn differ(pool: &OnceCell<DescriptorPool>, types: &TypeSource, ours: &[u8], theirs: &[u8]) -> bool {
    let known = FileDescriptorProto::default().descriptor();
    if ordered(Some(&known), ours).expect("a descriptor")
        == ordered(Some(&known), theirs).expect("a descriptor")
    {
        return false;
    }
    let pool =
        pool.get_or_init(|| descriptor_pool(&types.descriptor_set).expect("the set is sound"));
    let meaning = |bytes: &[u8]| {
        let file = pool.get_message_by_name("google.protobuf.FileDescriptorProto")?;
        Some(DynamicMessage::decode(file, bytes).expect("a descriptor"))
    };
    meaning(ours).is_none_or(|ours| Some(ours) != meaning(theirs))
}

/// The message with its fields, and those of all messages in it that descriptor.proto knows, in the
/// order of their numbers. What it does not know, the custom options, is moved with its bytes as
/// they are.
fn ordered(message: Option<&MessageDescriptor>, bytes: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut fields: Vec<(u32, Vec<u8>)> = Vec::new();
    let mut rest = bytes;
    while !rest.is_empty() {
        let before = rest;
        let (number, wire_type) = decode_key(&mut rest)?;
        let inner = message
            .and_then(|message| message.get_field(number))
            .and_then(|field| field.kind().as_message().cloned());
        let mut field = Vec::new();
        if let (Some(inner), WireType::LengthDelimited) = (inner, wire_type) {
            let mut content = Bytes::new();
            prost::encoding::bytes::merge(
                wire_type,
                &mut content,
                &mut rest,
                DecodeContext::default(),
            )?;
            let content = ordered(Some(&inner), &content)?;
            prost::encoding::bytes::encode(number, &content, &mut field);
        } else {
            skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
            field.extend_from_slice(&before[..before.len() - rest.len()]);
        }
        fields.push((number, field));
    }
    // Elements of one repeated field stay in their order.
    fields.sort_by_key(|(number, _)| *number);
    Ok(fields.into_iter().flat_map(|(_, field)| field).collect())
}

/// The bytes of a Go string literal.
fn unquote(literal: &str) -> Vec<u8> {
    let inner = literal.trim_start_matches("+ ").trim_matches(' ');
    let inner =
        inner.strip_prefix('"').and_then(|inner| inner.strip_suffix('"')).unwrap_or_default();
    let mut out = Vec::new();
    let mut rest = inner.chars();
    let hex = |rest: &mut std::str::Chars<'_>, digits: usize| {
        let digits: String = rest.take(digits).collect();
        u32::from_str_radix(&digits, 16).expect("hexadecimal")
    };
    while let Some(c) = rest.next() {
        let c = match (c, if c == '\\' { rest.next() } else { None }) {
            (c, None) => c,
            (_, Some('x')) => {
                out.push(u8::try_from(hex(&mut rest, 2)).expect("two digits"));
                continue;
            }
            (_, Some('u')) => char::from_u32(hex(&mut rest, 4)).expect("a character"),
            (_, Some('U')) => char::from_u32(hex(&mut rest, 8)).expect("a character"),
            (_, Some('a')) => '\u{7}',
            (_, Some('b')) => '\u{8}',
            (_, Some('f')) => '\u{c}',
            (_, Some('n')) => '\n',
            (_, Some('r')) => '\r',
            (_, Some('t')) => '\t',
            (_, Some('v')) => '\u{b}',
            (_, Some(same)) => same,
        };
        out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
    }
    out
}

/// How many message files of the roots there are, and those whose text is not the plugin's: the
/// .proto file's name and what differs.
pub(crate) fn compare(types: &TypeSource, output: &Output) -> (usize, Vec<(String, String)>) {
    let ours: BTreeMap<String, &OutputFile> =
        output.files.iter().filter_map(|file| Some((source(file)?, file))).collect();
    let theirs = oracle(types, &ours);
    let (mut compared, mut differences, pool) = (0, Vec::new(), OnceCell::new());
    for (proto, theirs) in &theirs {
        let (our_descriptor, ours) = parts(&ours[proto].text);
        let (their_descriptor, theirs) = parts(theirs);
        // From edition 2024 on the plugin writes the opaque API, whatever it is asked for. Ours is
        // always the open one.
        if FileFeatures::read(their_descriptor.clone().into()).expect("a descriptor").edition
            >= Syntax::Edition2024.edition()
        {
            continue;
        }
        compared += 1;
        if ours != theirs {
            let diff = similar::TextDiff::from_lines(&theirs, &ours)
                .unified_diff()
                .context_radius(2)
                .header("protoc-gen-go", proto)
                .to_string();
            differences.push((proto.clone(), diff.lines().take(40).collect::<Vec<_>>().join("\n")));
        } else if differ(&pool, types, &our_descriptor, &their_descriptor) {
            differences.push((proto.clone(), "the descriptors differ".to_owned()));
        }
    }
    (compared, differences)
}

/// The .proto file that a file says it is made from.
fn source(file: &OutputFile) -> Option<String> {
    let head = file.text.lines().take_while(|line| !line.starts_with("package "));
    let name = |line: &str| {
        let deprecated = || line.strip_prefix("// ")?.strip_suffix(" is a deprecated file.");
        line.strip_prefix("// source: ").or_else(deprecated).map(str::to_owned)
    };
    head.filter_map(name).next()
}

/// Makes a folder the module of the output `queues`.
pub(crate) fn make_module(folder: &Path) {
    go::make_module(folder, "example.com/shop");
}

/// A tool of Go in a folder: what it says, as an error when it fails.
pub(crate) fn run(folder: &Path, program: &str, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(program)
        .args(arguments)
        .current_dir(folder)
        .env("GOFLAGS", go::FLAGS)
        .output()
        .expect("Go's tools start");
    let text = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    if output.status.success() {
        Ok(text)
    } else {
        Err(format!("{program} {arguments:?}:\n{text}"))
    }
}
