//! Commands download a file once, however many queues share it.

use std::fmt::Write as _;
use std::fs;

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::link::Link;
use crate::support::project::Project;
use crate::support::raw::Raw;

const QUEUES: usize = 20;

/// The padding of `money.proto`, which makes a repeated download of that shared file stand out.
const SHARED_BYTES: usize = 100_000;

/// Returns a project whose queues have a file each, and import `money.proto`.
fn owner() -> Project {
    let project = Project::empty();
    let head = "syntax = \"proto3\";\npackage shop.v1;\n";
    let comment = "x".repeat(SHARED_BYTES);
    let money = format!("{head}// {comment}\nmessage Money {{ int64 cents = 1; }}\n");
    project.write("money.proto", &money);

    let mut config = String::new();
    for n in 0..QUEUES {
        let job = format!("{head}import \"money.proto\";\nmessage Job{n} {{ Money price = 1; }}\n");
        project.write(&format!("job{n}.proto"), &job);
        writeln!(config, "[[queue]]\nname = \"job-{n}\"\nmessage = \"shop.v1.Job{n}\"").unwrap();
    }
    project.write("qwerq.toml", &config);
    project
}

#[test]
fn a_shared_file_is_downloaded_once_and_not_at_all_if_the_lock_has_it() {
    let broker = Broker::start(&[]);
    let link = Link::new();
    link.forward_to(broker.address);
    let address = link.address.to_string();
    // Returns how many times the size of the shared file a command transfers, rounded down.
    let copies = |project: &Project, exit: i32, args: &[&str]| {
        link.take_traffic();
        project.run_in("", exit, &[args, &["--broker", &address]].concat());
        link.take_traffic() / SHARED_BYTES
    };

    let owner = owner();
    copies(&owner, 0, &["apply"]);
    assert_eq!(copies(&owner, 0, &["apply", "--check"]), 2, "the descriptor and the source");

    let user = Project::new("");
    assert_eq!(copies(&user, 0, &["gen"]), 1);
    assert_eq!(copies(&user, 0, &["gen"]), 0);

    let exported = Project::empty();
    assert_eq!(copies(&exported, 0, &["export"]), 2);
    for file in ["money.proto", "job0.proto", "job19.proto"] {
        assert_eq!(exported.read(&format!("proto/{file}")), owner.read(file));
    }

    // A new comment makes no new version, but it reaches the lock.
    owner.edit("job3.proto", "message", "// The third job.\nmessage");
    copies(&owner, 0, &["apply"]);
    assert_eq!(copies(&user, 0, &["gen"]), 0);
    let descriptors = fs::read(user.path("qwerq.descriptors.binpb")).unwrap();
    assert!(String::from_utf8_lossy(&descriptors).contains("The third job."));

    owner.edit("money.proto", "cents = 1;", "cents = 1; string currency = 2;");
    copies(&owner, 0, &["apply"]);
    assert_eq!(copies(&user, 4, &["gen", "verify"]), 1);
    assert_eq!(copies(&user, 0, &["gen"]), 1);
    assert_eq!(copies(&user, 0, &["gen", "verify"]), 0);
}

#[test]
fn a_digest_returns_only_the_files_of_the_queue_that_the_request_names() {
    let broker = Broker::start(&[]);
    let owner = owner();
    owner.run_in("", 0, &["apply", "--broker", &broker.address.to_string()]);
    let mut raw = Raw::hello(broker.address);
    let of = |queue: &str| wire::SchemaGet { queue: queue.to_owned(), ..Default::default() };

    let list = wire::SchemaGet { digests_only: true, ..of("job-1") };
    let listed: wire::SchemaResponse = raw.ask(Opcode::SchemaGet, &list, Opcode::SchemaResponse);
    assert!(listed.descriptor_set.is_empty() && listed.sources.is_empty());
    let source = listed.source_digests.iter().find(|source| source.path == "job1.proto").unwrap();

    let own = wire::SchemaGet { file_digest: source.digest.clone(), ..of("job-1") };
    let reply: wire::SchemaResponse = raw.ask(Opcode::SchemaGet, &own, Opcode::SchemaResponse);
    assert_eq!(reply.file, owner.read("job1.proto"));

    let foreign = wire::SchemaGet { file_digest: source.digest.clone(), ..of("job-2") };
    let error: wire::Error = raw.ask(Opcode::SchemaGet, &foreign, Opcode::Error);
    assert_eq!(error.name, "schema-not-found");
}
