//! Contracts as a running broker keeps them: registered, compared, enforced, read back. The rules
//! themselves are tested in `broker/contracts`.

// What `schema breaking` says of a repository, without a broker.
mod breaking;
// The bundled `validate.proto`.
mod bundled;
// Which new versions are refused, and what is said about them.
mod compatibility;
// Public schemas come back as they were registered, and what they share is stored once.
mod corpus;
// Text in editions, wherever text is taken.
mod editions;
// `schema infer`.
mod infer;
// Valid and broken payloads of public schemas.
mod real_schemas;
// Parallel registrations and unusual input.
mod registration;
// The result type of a contract, and the results in acks.
mod results;
// What the option `rules` does with the value rules of a contract.
mod rules_option;
// Contracts that are large, deep or tangled.
mod size;
// `schema get` gives text that compiles to the same contract.
mod text;
// History, rollback, retirement, deletion, diff.
mod versions;
// Whom new versions break, by what clients read.
mod who_breaks;

use qwerq_test_support as support;
