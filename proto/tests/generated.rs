//! `src/wire.rs` is what prost-build makes of `proto/qwerq/v1/wire.proto`. `cargo xtask bless`
//! rewrites it.

use std::collections::HashSet;
use std::path::Path;

use qwerq_proto::wire;

#[test]
fn wire_rs_is_current() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files = protox::compile(["qwerq/v1/wire.proto"], [root.join("proto")])
        .expect("wire.proto compiles");
    let out = tempfile::tempdir().expect("a temporary directory");
    // HELLO has the token, so `src/secret.rs` has its `Debug`.
    prost_build::Config::new()
        // These were released with both traits. prost-build leaves them out for a message with a
        // list of messages.
        .message_attribute(".qwerq.v1.QueueUpdate", "#[derive(Eq, Hash)]")
        .message_attribute(".qwerq.v1.Control", "#[derive(Eq, Hash)]")
        .bytes(["."])
        // Few messages have these, so they must not make each item larger.
        .boxed(".qwerq.v1.PublishItem.parts")
        .boxed(".qwerq.v1.PublishItem.part")
        .skip_debug([".qwerq.v1.Hello"])
        .out_dir(out.path())
        .compile_fds(files)
        .expect("prost-build generates");
    let fresh = std::fs::read_to_string(out.path().join("qwerq.v1.rs")).expect("generated file");
    let committed = root.join("src/wire.rs");
    if std::env::var_os("QWERQ_BLESS").is_some() {
        std::fs::write(&committed, &fresh).expect("src/wire.rs is writable");
    }
    let current = std::fs::read_to_string(&committed).unwrap_or_default();
    assert!(current == fresh, "src/wire.rs is stale: run `cargo xtask bless`");
}

#[test]
fn released_messages_that_gained_a_list_can_still_be_keys() {
    assert_eq!(
        HashSet::from([wire::QueueUpdate::default(), wire::QueueUpdate::default()]).len(),
        1
    );
    assert_eq!(HashSet::from([wire::Control::default(), wire::Control::default()]).len(), 1);
}
