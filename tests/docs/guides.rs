//! Compiles the TypeScript examples of the messaging guides, and runs them against a broker.
//!
//! Each guide starts with a fresh broker that has the queues of `tests/data/guides`. In page order,
//! a `toml` block is applied, and a `ts` block runs as a program that must print the `text` block
//! after it. A program that ends with `await worker.run();` is then stopped with Ctrl-C.
//! A block that starts with `// NAME.ts` is a module that others can import, or a test to run.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::examples::copy_sources;
use crate::support::node::{compile, node_modules, project};
use crate::support::page::{Block, Page, without_ids_and_times};
use crate::support::program::Program;
use crate::support::project::{NOBODY, Project};
use crate::support::root;

const GUIDES: &[&str] = &[
    "docs/guides/batches.md",
    "docs/guides/calls.md",
    "docs/guides/dead-letters.md",
    "docs/guides/deduplication.md",
    "docs/guides/events.md",
    "docs/guides/fan-in.md",
    "docs/guides/filters.md",
    "docs/guides/flow-control.md",
    "docs/guides/graceful-shutdown.md",
    "docs/guides/jobs.md",
    "docs/guides/ordering.md",
    "docs/guides/queues.md",
    "docs/guides/rate-limits.md",
    "docs/guides/records.md",
    "docs/guides/retries.md",
    "docs/guides/schedules.md",
    "docs/guides/streams.md",
    "docs/guides/workers.md",
];

#[test]
fn the_examples_in_the_guides_compile_and_print_what_the_pages_show() {
    let Some(modules) = node_modules() else { return };
    let project = Project { folder: project(&modules) };
    let folder = project.folder.path();
    copy_sources(&root().join("tests/data/guides"), folder);
    project.exits_with(0, NOBODY, &[]);
    write_programs(&project);
    compile(&modules, folder);

    let shared_config = project.read("qwerq.toml");
    for &guide in GUIDES {
        let broker = Broker::start(&[]);
        apply(&shared_config, &broker, folder);

        let blocks = Page::read(guide).blocks();
        for (at, block) in blocks.iter().enumerate() {
            match block.language.as_str() {
                "toml" => {
                    // Each example is a file of its own, which takes its queues over.
                    let top = format!("owner = \"example-{at}\"\nfrom = \"proto\"\n");
                    apply(&(top + &block.text), &broker, folder);
                }
                "ts" if block.text.contains("\"node:test\"") => run_test(guide, block, folder),
                "ts" if module_name(block).is_some() => {}
                "ts" => {
                    let output = blocks.get(at + 1).filter(|next| next.language == "text");
                    let expected = output.map_or("", |output| output.text.as_str());
                    run(guide, block, expected, &broker, folder);
                }
                _ => {}
            }
        }
    }
}

/// Writes each example to `src`. One that does not connect gets the preamble from queues.md.
fn write_programs(project: &Project) {
    let preamble = Page::read("docs/guides/queues.md").code("ts").remove(0).text;
    for &guide in GUIDES {
        let examples = Page::read(guide).code("ts");
        assert!(!examples.is_empty(), "{guide} shows no client code");
        for block in &examples {
            let is_whole = block.text.contains("connect(") || module_name(block).is_some();
            let preamble = if is_whole { "" } else { preamble.as_str() };
            let source = format!("{preamble}{}", block.text)
                .replace("\"localhost:9876\"", "process.env[\"QWERQ_BROKER\"]!");
            project.write(&format!("src/{}.ts", program_name(guide, block)), &source);
        }
    }
}

fn program_name(guide: &str, block: &Block) -> String {
    match module_name(block) {
        Some(name) => name.to_owned(),
        None => format!("{}-{}", guide.replace('/', "-"), block.line),
    }
}

fn module_name(block: &Block) -> Option<&str> {
    block.text.lines().next()?.strip_prefix("// ")?.strip_suffix(".ts")
}

fn run_test(guide: &str, block: &Block, folder: &Path) {
    let file = folder.join(format!("build/{}.js", program_name(guide, block)));
    let tested = Command::new("node").arg(file).finish();
    assert!(tested.status.success(), "{}", String::from_utf8_lossy(&tested.stdout));
}

fn apply(config: &str, broker: &Broker, folder: &Path) {
    fs::write(folder.join("qwerq.toml"), config).expect("the folder is writable");
    let applied = broker.command(&["apply", "--take-over", "*"]).current_dir(folder).finish();
    assert!(applied.status.success(), "{config}: {applied:?}");
}

fn run(guide: &str, block: &Block, expected: &str, broker: &Broker, folder: &Path) {
    let name = program_name(guide, block);
    let mut node = Command::new("node");
    let mut program = Program::start(node.arg(folder.join(format!("build/{name}.js"))), broker);
    for line in expected.lines() {
        assert_eq!(without_ids_and_times(&program.line()), without_ids_and_times(line), "{name}");
    }

    if block.text.ends_with("await worker.run();\n") {
        program.interrupt();
    }
    let extra = program.rest();
    assert!(extra.is_empty(), "{name} also printed {extra:?}");
}
