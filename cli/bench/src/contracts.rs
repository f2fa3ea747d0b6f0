//! Measures the cost of one large contract relative to compiling it, and of many small contracts.
//!
//! The large contract is the largest single-product import closure in the public schema corpus, if
//! `cargo xtask corpus` has downloaded it, or else a synthetic one of similar size. Compilation
//! runs in the client, and everything else is timed as a request.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use prost::Message as _;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
};
use qwerq::{Client, NewSchema, SourceFile};
use qwerq_codegen::compile::{Compiled, compile};

use crate::pairs::median;
use crate::process::{BrokerProcess, Launch};
use crate::target::Target;
use qwerq_cli_support::failure::Failure;
use qwerq_cli_support::output;

/// The directory of the public schema corpus, relative to the repository root.
const CORPUS: &str = "target/corpus/google-proto-files-5.0.3";

/// A service whose messages reach most of its product's resources.
const FILE: &str = "google/ads/googleads/v25/services/google_ads_service.proto";
const MESSAGE: &str = "google.ads.googleads.v25.services.GoogleAdsRow";

/// Size of the synthetic contract: the number of files, and of messages in each file.
const FILES: usize = 250;
const MESSAGES: usize = 12;

/// Number of rounds. The median is reported.
const ROUNDS: usize = 5;

/// Number of small contracts, each on its own queue.
pub(crate) const SMALL_CONTRACTS: usize = 10_000;

/// Number of fields in a small contract.
const FIELDS: usize = 6;

/// Measurements for one large contract.
pub(crate) struct Large {
    /// Time to compile the source to descriptors, on the client.
    pub(crate) compile: Duration,
    /// Time to register it durably as a new contract.
    pub(crate) register: Duration,
    /// Time to check a changed version for compatibility, without registering it.
    pub(crate) check: Duration,
}

/// Measurements for many small contracts.
pub(crate) struct Many {
    pub(crate) per_second: f64,
    pub(crate) anonymous: u64,
    pub(crate) files: u64,
    pub(crate) ready_after_kill: Duration,
}

/// Measures compiling, registering and checking the large contract on a dedicated broker.
pub(crate) async fn large(launch: &Launch) -> Result<Large, Failure> {
    let made;
    let (file, includes, message) = match corpus() {
        Some(corpus) => (corpus.join(FILE), vec![corpus], MESSAGE),
        None => {
            output::note(format!(
                "{CORPUS} is missing (`cargo xtask corpus` downloads it): using a synthetic large \
                 contract"
            ));
            made = synthetic_contract().map_err(|error| {
                Failure::failed(format!("cannot write the large contract: {error}"))
            })?;
            (made.path().join("root.proto"), vec![made.path().to_owned()], "bench.Root")
        }
    };
    let broker = BrokerProcess::start(launch)?;
    let mut compiling = Vec::new();
    let mut registering = Vec::new();
    let mut checking = Vec::new();
    for round in 0..ROUNDS {
        let began = Instant::now();
        let compiled = compile(&file, &includes).map_err(|error| {
            Failure::failed("the large contract does not compile").excerpt(error.to_string())
        })?;
        compiling.push(began.elapsed().as_secs_f64());
        // Connect after compiling, which on a slow machine can exceed the idle timeout.
        let client = Target::of(&broker).connect(1).await?;
        let candidate = candidate(&compiled, &format!("large.{round}"), message);
        registering.push(seconds_of(&client, candidate.clone()).await?);
        let descriptor_set = with_another_field(&compiled.descriptor_set, message)?.into();
        checking.push(
            seconds_of(&client, NewSchema { descriptor_set, dry_run: true, ..candidate }).await?,
        );
        client.close().await?;
    }

    let duration = |seconds| Duration::from_secs_f64(median(seconds));
    Ok(Large {
        compile: duration(compiling),
        register: duration(registering),
        check: duration(checking),
    })
}

/// Registers distinct small contracts sequentially, then kills and restarts the broker.
pub(crate) async fn many(launch: &Launch) -> Result<Many, Failure> {
    let mut broker = BrokerProcess::start(launch)?;
    let client = Target::of(&broker).connect(1).await?;
    let began = Instant::now();
    for number in 0..SMALL_CONTRACTS {
        client.register_schema(small(number)).await?;
    }

    let per_second = SMALL_CONTRACTS as f64 / began.elapsed().as_secs_f64();
    client.close().await?;
    let anonymous = broker.memory_bytes("RssAnon")?;
    let files = broker.file_bytes()?;
    let ready_after_kill = broker.crash_and_restart()?;
    let client = Target::of(&broker).connect(1).await?;
    let last = small(SMALL_CONTRACTS - 1);
    let back = client.schema(&last.queue, None).await?;
    client.close().await?;
    if back.descriptor_set != last.descriptor_set {
        return Err(Failure::failed(format!(
            "{} has a different contract after a kill and a restart",
            last.queue
        )));
    }
    Ok(Many { per_second, anonymous, files, ready_after_kill })
}

fn corpus() -> Option<PathBuf> {
    let corpus = std::env::current_dir().ok()?.join(CORPUS);
    corpus.join(FILE).is_file().then_some(corpus)
}

async fn seconds_of(client: &Client, schema: NewSchema) -> Result<f64, Failure> {
    let began = Instant::now();
    client.register_schema(schema).await?;
    Ok(began.elapsed().as_secs_f64())
}

fn candidate(compiled: &Compiled, queue: &str, message: &str) -> NewSchema {
    let sources = compiled
        .sources
        .iter()
        .map(|(path, text)| SourceFile { path: path.clone(), text: text.clone() });
    NewSchema {
        queue: queue.to_owned(),
        descriptor_set: compiled.descriptor_set.clone().into(),
        message_type: message.to_owned(),
        sources: sources.collect(),
        ..NewSchema::default()
    }
}

/// Returns the descriptor set with one more field in `message`, so that the check finds a change.
fn with_another_field(descriptor_set: &[u8], message: &str) -> Result<Vec<u8>, Failure> {
    let unreadable =
        |why: String| Failure::failed(format!("cannot change the large contract: {why}"));
    let mut set =
        FileDescriptorSet::decode(descriptor_set).map_err(|error| unreadable(error.to_string()))?;
    let root = set.file.iter_mut().find_map(|file| {
        let name = message.strip_prefix(file.package())?.strip_prefix('.')?;
        file.message_type.iter_mut().find(|root| root.name() == name)
    });
    let root = root.ok_or_else(|| unreadable(format!("it has no {message}")))?;
    let number = root.field.iter().map(FieldDescriptorProto::number).max().unwrap_or_default() + 1;
    root.field.push(field("one_more", number));
    Ok(set.encode_to_vec())
}

fn field(name: &str, number: i32) -> FieldDescriptorProto {
    let mut field = FieldDescriptorProto {
        name: Some(name.to_owned()),
        number: Some(number),
        ..FieldDescriptorProto::default()
    };
    field.set_label(Label::Optional);
    field.set_type(Type::Int64);
    field
}

/// Returns the small contract with this number. Its six field names are unique to it.
fn small(number: usize) -> NewSchema {
    let name = format!("Small{number}");
    let fields = (1..).zip(0..FIELDS).map(|(at, letter)| field(&format!("f{number}_{letter}"), at));
    let message = DescriptorProto {
        name: Some(name.clone()),
        field: fields.collect(),
        ..DescriptorProto::default()
    };
    let file = FileDescriptorProto {
        name: Some(format!("small_{number}.proto")),
        package: Some("bench".to_owned()),
        message_type: vec![message],
        syntax: Some("proto3".to_owned()),
        ..FileDescriptorProto::default()
    };
    NewSchema {
        queue: format!("small.{number}"),
        descriptor_set: FileDescriptorSet { file: vec![file] }.encode_to_vec().into(),
        message_type: format!("bench.{name}"),
        ..NewSchema::default()
    }
}

/// Writes the synthetic contract: files that each import a few earlier ones, and a `root.proto`
/// that imports them all.
fn synthetic_contract() -> std::io::Result<tempfile::TempDir> {
    let folder = tempfile::tempdir()?;
    let head = "syntax = \"proto3\";\npackage bench;\n";
    let mut imports = String::new();
    let mut fields = String::new();
    for file in 0..FILES {
        let mut text = head.to_owned();
        for import in file.saturating_sub(3)..file {
            writeln!(text, "import \"f{import}.proto\";").expect("a String takes everything");
        }
        for message in 0..MESSAGES {
            let other = file.saturating_sub(1 + message % 3);
            write!(
                text,
                "// What number {message} is about.\nmessage M{file}N{message} {{\n  enum State \
                 {{ STATE_{file}_{message}_UNSPECIFIED = 0; STATE_{file}_{message}_READY = 1; \
                 }}\n  string name = 1;\n  int64 at = 2;\n  State state = 3;\n  repeated string \
                 tags = 4;\n  map<string, int64> counts = 5;\n  M{other}N{next} other = 6;\n  \
                 oneof choice {{ bytes raw = 7; double ratio = 8; }}\n}}\n",
                next = (message + 1) % MESSAGES,
            )
            .expect("a String takes everything");
        }

        std::fs::write(folder.path().join(format!("f{file}.proto")), text)?;
        writeln!(imports, "import \"f{file}.proto\";").expect("a String takes everything");
        writeln!(fields, "  M{file}N0 f{file} = {};", file + 1).expect("a String takes everything");
    }

    std::fs::write(
        folder.path().join("root.proto"),
        format!("{head}{imports}message Root {{\n{fields}}}\n"),
    )?;
    Ok(folder)
}

#[cfg(test)]
mod tests {
    use super::*;
    use qwerq_contracts::Contract;

    #[test]
    fn synthetic_contracts_compile_to_distinct_fingerprints() {
        let folder = synthetic_contract().expect("a folder");
        let compiled = compile(&folder.path().join("root.proto"), &[folder.path().to_owned()])
            .expect("it compiles");
        assert!(Contract::compile(&compiled.descriptor_set, "bench.Root", None).is_ok());
        let changed = with_another_field(&compiled.descriptor_set, "bench.Root")
            .unwrap_or_else(|why| panic!("{}", why.report()));
        let changed =
            Contract::compile(&changed, "bench.Root", None).expect("it is a contract still");
        let root = Contract::compile(&compiled.descriptor_set, "bench.Root", None)
            .expect("it is a contract");
        assert_ne!(changed.fingerprint(), root.fingerprint());

        let fingerprint = |number: usize| {
            let small = small(number);
            *Contract::compile(&small.descriptor_set, &small.message_type, None)
                .expect("a contract")
                .fingerprint()
        };
        assert_ne!(fingerprint(1), fingerprint(2));
    }
}
