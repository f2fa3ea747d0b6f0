//! Contracts and the validator from outside: the stated cases, an independent decoder as oracle,
//! and payloads that know where they are broken.

mod cases;
mod contracts;
mod lanes;
mod oracle;
mod rules;
mod schemas;

use qwerq_test_support::payloads;
