//! An outbox stays with its broker until an operator moves it. `connections.rs` covers a failover.

use super::commands::fails;
use super::{Scene, messages};
use crate::support::broker::Broker;
use crate::support::cli::contains_all;
use crate::support::relay::Relay;

#[test]
fn a_relay_for_another_broker_needs_rebind() {
    let Some(scene) = Scene::new() else { return };
    let url = scene.postgres.url();
    let other = Broker::start(&[]);
    let stray = || fails(&url, 1, &["relay", "--broker", &other.broker()]);
    let mut first = scene.relay();
    first.until_logged("this relay is active");
    let status = scene.status();
    let advice = [status["broker_id"].as_str().expect("it is bound"), "--rebind"];
    contains_all(&stray(), &advice);

    assert!(first.terminate().success());
    scene.insert("a", &["1"]);
    contains_all(&stray(), &advice);
    let usual = scene.relay();
    scene.until_left(&usual, 0);

    let moved = Relay::start(&url, &other.broker(), &["--rebind", "--lease", "1s"]);
    usual.until_logged("this outbox is bound to");
    assert_eq!(usual.get("/readyz").0, 503);
    scene.insert("a", &["2"]);
    scene.until_left(&moved, 0);
    assert_eq!(scene.texts("a"), ["1"]);
    assert_eq!(scene.runtime.block_on(messages(&other.broker(), "a"))[0].payload, "2");
}

#[test]
fn a_restored_broker_keeps_the_outbox() {
    let Some(mut scene) = Scene::new() else { return };
    let folder = tempfile::tempdir().expect("a temporary directory");
    let backup = folder.path().join("backup.qwerq").display().to_string();
    scene.tell(&format!("backup --to {backup}"));
    let relay = scene.relay();
    scene.insert("a", &["lost"]);
    scene.until_left(&relay, 0);

    scene.broker.kill();
    std::fs::remove_dir_all(scene.broker.data()).expect("the directory is ours");
    scene.tell(&format!("restore --from {backup} --data-dir {}", scene.broker.data().display()));
    scene.broker.restart();
    scene.link.forward_to(scene.broker.address);
    scene.insert("a", &["1"]);
    scene.until_left(&relay, 0);
    assert_eq!(scene.texts("a"), ["1"]);
}
