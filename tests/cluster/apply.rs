//! `apply` and `export` with the address of a follower.

use crate::support::nodes::Nodes;

#[test]
fn apply_and_export_find_the_leader() {
    let nodes = Nodes::formed(3);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let text = "[[queue]]\nname = \"jobs\"\nmax_deliveries = 3\n\n[[queue.group]]\nname = \
        \"workers\"\nrate = \"5/s\"\n\n[[queue.schedule]]\nname = \"daily\"\nevery = \"1d\"\n";
    let [file, copy] =
        ["qwerq.toml", "copy"].map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&file, text).expect("it can be written");
    let follower = nodes.followers(nodes.leader())[0];
    assert!(nodes.succeed(follower, &["apply", "--config", &file]).contains("made 3 changes"));
    nodes.succeed(follower, &["apply", "--config", &file, "--dry-run"]);
    nodes.succeed(follower, &["export", "--output", &copy]);
    assert_eq!(std::fs::read_to_string(format!("{copy}/qwerq.toml")).expect("it is written"), text);
}
