//! The commands that `apply` prints for an auto-created queue that should have been a stream.

use std::process::Command;

use super::{exits_with, queue, shop};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{json_lines, run_ok, words};
use crate::support::tool;

#[test]
fn the_printed_commands_turn_queues_into_streams_and_keep_their_messages() {
    let broker = Broker::start(&[]);
    let names = ["orders", "refunds"];
    let mut config = String::new();
    for name in names {
        config += &queue(name, "shop.v1.Order");
        config +=
            "mode = 'stream'\ngroup = [{ name = 'billing' }, { name = 'mail', from = 'end' }]\n";
        run_ok(&broker, &["publish", name, "--hex", "0a0161"]);
        run_ok(&broker, &["publish", name, "--hex", "0a0162", "--delay", "1d"]);
    }
    let project = shop("");
    project.write("my shop.toml", &config);

    // Only the printed flags lead to this broker and this file.
    let other = Broker::start(&[]);
    let shell = |script: &str| {
        Command::new("sh")
            .args(["-c", script])
            .current_dir(&project.folder)
            .env("PATH", tool::path())
            .env("QWERQ_BROKER", other.broker())
            .finish()
    };
    let refused = shell(&format!("qwer-q apply --config 'my shop.toml' -b {}", broker.broker()));
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    let error = String::from_utf8_lossy(&refused.stderr);
    let (_, rest) = error.split_once("and run:\n").expect("the error has commands");
    let script =
        Vec::from_iter(rest.lines().take_while(|line| line.starts_with("    "))).join("\n");

    let converted = shell(&script);
    assert!(converted.status.success(), "{script}\n{converted:?}");
    let dump = project.read("orders.dump.jsonl");
    assert!(!shell(&script).status.success());
    assert_eq!(project.read("orders.dump.jsonl"), dump);

    exits_with(0, &broker, &project, &["apply", "--dry-run", "--config", "my shop.toml"]);
    for name in names {
        for (command, id) in [
            ("consume -n 1 -g billing", "a"),
            ("consume -n 1 -g mail", "a"),
            ("peek --delayed", "b"),
        ] {
            let messages = json_lines(&broker, &words(&format!("{command} {name}")));
            assert_eq!(messages[0]["body"]["id"], id, "{command} {name}");
        }
    }
}
