//! Compiles libFuzzer's input as a filter, and runs it on the bytes after the first NUL.
//! `broker/contracts/tests/expressions/fuzz.rs` does the same from seeds, without a nightly
//! compiler.

#![no_main]

#[path = "../../tests/support/compile.rs"]
#[expect(dead_code, reason = "the tests use the rest")]
mod compile;
#[path = "../../tests/expressions/target.rs"]
mod target;

use std::sync::LazyLock;

use qwerq_contracts::Contract;

static ORDER: LazyLock<Contract> = LazyLock::new(|| {
    let set = compile::compile_sources(&[("order.proto", include_str!("../../tests/expressions/order.proto"))]);
    Contract::compile(&set, "shop.v1.Order", None).expect("it compiles")
});

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let mut parts = bytes.splitn(2, |byte| *byte == 0);
    let text = String::from_utf8_lossy(parts.next().unwrap_or_default());
    target::expression(&ORDER, &text, &[parts.next().unwrap_or_default()]);
});
