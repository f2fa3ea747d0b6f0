//! Tests which data is deleted with a queue, and who frees its memory.

use qwerq_core::options::QueueOptions;
use qwerq_core::{Body, Entry, SchemaRecord, State};

/// A state with two queues, whose contracts have a file in common and one each.
fn two_queues() -> State {
    let mut state = State::default();
    for (name, own) in [("orders", 1), ("invoices", 2)] {
        let created = state.create_queue(name, QueueOptions::for_new_queues());
        apply(&mut state, created);
        for file in [0, own] {
            apply(&mut state, Body::SchemaFile { hash: [file; 32], bytes: vec![file] });
        }

        let record = SchemaRecord {
            version: 1,
            message_type: "shop.v1.Order".to_owned(),
            reply_type: None,
            result_type: None,
            fingerprint: [own; 32],
            files: vec![[0; 32], [own; 32]],
            sources: Vec::new(),
            registered_at: 0,
            registered_by: String::new(),
        };
        let queue = state.queue_named(name).expect("just created").id;
        apply(&mut state, Body::SchemaVersion { queue, record });
    }
    state
}

fn apply(state: &mut State, body: Body) {
    state.apply(Entry { now: 0, body });
}

fn delete(state: &mut State, name: &str) {
    let queue = state.queue_named(name).expect("it is there").id;
    apply(state, Body::QueueDeleted { queue });
}

#[test]
fn schema_file_is_deleted_with_the_last_queue_that_uses_it() {
    let mut state = two_queues();
    let files = |state: &State| [0, 1, 2].map(|file| state.schema_file(&[file; 32]).is_some());
    delete(&mut state, "orders");
    assert_eq!(files(&state), [true, false, true]);
    delete(&mut state, "invoices");
    assert_eq!(files(&state), [false; 3]);
}

#[test]
fn deleted_queue_is_returned_to_the_caller_once() {
    let mut state = two_queues();
    delete(&mut state, "orders");
    let gone = state.take_deleted_queues();
    assert_eq!(gone.iter().map(|queue| &*queue.name).collect::<Vec<_>>(), ["orders"]);
    assert!(state.take_deleted_queues().is_empty());
}
