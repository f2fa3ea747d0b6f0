//! Validating a valid payload allocates nothing, in either mode. Neither do standard rules or a
//! filter of comparisons.

#[expect(dead_code, reason = "the other tests use the rest")]
#[path = "support/compile.rs"]
mod compile;

use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
};

use protox::file::{File, FileResolver};
use qwerq_contracts::{Contract, Unknown, bundled};

/// Counts the allocations of each thread.
struct Counting;

thread_local! {
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
}

#[expect(
    unsafe_code,
    reason = "the trait is unsafe to implement; every call goes to the system's allocator \
        unchanged"
)]
// SAFETY: the layout's contract is the caller's, and is passed on as it is.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

struct Source;

impl FileResolver for Source {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        let text = "syntax = 'proto2'; message M { required string id = 1; optional M inner = 2; repeated int32 ns = 3 [packed = true];
            map<string, M> by_name = 4; repeated group G = 5 { optional E e = 6; } optional double d = 7; } enum E { A = 1; B = 2; }";
        File::from_source(name, text)
    }
}

#[test]
fn validating_a_valid_payload_allocates_nothing() {
    let mut compiler = protox::Compiler::with_file_resolver(Source);
    compiler.open_file("m.proto").expect("the schema compiles");
    let contract =
        Contract::compile(&compiler.encode_file_descriptor_set(), "M", None).expect("it compiles");
    let payload = [
        "\x0a\x06größ".as_bytes(),
        b"\x12\x03\x0a\x01b\x1a\x04\x01\x80\x01\x02\x22\x08\x0a\x01k\x12\x03\x0a\x01c\x2b\x30\x01\x2c\x39abcdefgh",
    ]
    .concat();
    for unknown in [Unknown::Accept, Unknown::Refuse] {
        let before = ALLOCATIONS.get();
        let verdict = contract.validate(&payload, unknown);
        assert_eq!(ALLOCATIONS.get(), before);
        assert_eq!(verdict, Ok(()));
    }

    let before = ALLOCATIONS.get();
    assert!(contract.validate(b"\xff", Unknown::Accept).is_err());
    assert!(ALLOCATIONS.get() > before, "the counter counts");
}

#[test]
fn standard_rules_and_a_filter_allocate_nothing() {
    let text = r#"syntax = "proto3"; import "buf/validate/validate.proto"; import "google/protobuf/timestamp.proto";
        message Customer { string email = 1 [(buf.validate.field).string = { email: true, pattern: "[.]de$" }]; }
        message M {
          Customer customer = 1 [(buf.validate.field).required = true];
          int64 total = 2 [(buf.validate.field).int64.gt = 0, (buf.validate.field).cel_expression = "this % 5 == 0"];
          repeated int32 ns = 3 [(buf.validate.field).repeated = { min_items: 2, items: { int32: { in: [1, 2] } } }];
          map<string, int32> m = 4 [(buf.validate.field).map = { max_pairs: 1, keys: { string: { len: 1 } } }];
          google.protobuf.Timestamp at = 5 [(buf.validate.field).timestamp.lt_now = true];
        }"#;
    let set = compile::compile_sources(&[
        (bundled::VALIDATE, bundled::text(bundled::VALIDATE).unwrap()),
        ("m.proto", text),
    ]);
    let contract = Contract::restore(&set, "M", None).unwrap();
    let filter = contract
        .filter(
            "customer.email in ['x', 'a@b.de'] && total > 4 && \
        customer.email.endsWith('de') && at < now",
        )
        .unwrap();
    let payload =
        b"\x0a\x08\x0a\x06a@b.de\x10\x05\x1a\x02\x01\x02\x22\x05\x0a\x01k\x10\x01\x2a\x02\x08\x01";
    let before = ALLOCATIONS.get();
    let verdicts = (
        contract.validate_with_rules(payload, Unknown::Refuse, 2_000),
        filter.matches(payload, 2_000),
    );
    assert_eq!(ALLOCATIONS.get(), before);
    assert_eq!((verdicts, contract.value_rules().count()), ((Ok(()), Ok(true)), 10));
}
