//! Tests contracts and the validator through the public API, with the cases in tests/data, an
//! independent decoder, and payloads with known defects.

mod cases;
mod contracts;
mod lanes;
mod oracle;
mod rules;
mod schemas;
mod times;

use qwerq_test_support::payloads;
