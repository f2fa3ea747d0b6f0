//! The Rust, TypeScript, Go and Python clients against a real broker. Each runtime's own tests
//! cover lost connections.

// Rust: apps with `#[qwerq::consumer]` and `#[qwerq::service]`.
mod apps;
// A value crosses a breaking change on every path, in each language.
mod contract_break;
// Every language talks to every language.
mod conversation;
// The failures that a worker in any language must survive.
mod disturbances;
// Contracts inferred from Rust, zod and pydantic types.
mod existing_types;
// A publisher that is deployed before its queue knows about a secret field.
mod first_secret;
// Go: the generated client.
mod go;
// TypeScript and Python: routers, and jobs that outlast a restart.
mod job_routers;
// Outboxes of all languages, with the drivers of PostgreSQL.
mod outbox;
// Python: the generated client, and its types under mypy.
mod python;
// Python: strict types, checked values, mapped files and queue management.
mod python_types;
// Rust: the manual's recipe that starts the real broker.
mod real_broker;
// A typed call to one replica, in each language.
mod replicas;
// TypeScript and Python: status, progress, results, unique keys and parts.
mod results;
// Rust and Go: job routers.
mod routers;
// Rust: pulling, leases, readers, groups, dead letters.
mod rust;
// Rust: the order of the client's modules.
mod rust_layers;
// Rust: status, progress, results, unique keys and parts.
mod rust_results;
// Rust: a worker under the failures of `disturbances`.
mod rust_worker;
// The test brokers of the clients, compared with the real one.
mod test_brokers;
// A trace from an HTTP request over a publish to the handler.
mod traces;
// TypeScript: the generated client in Node. The browser tests are in `http`.
mod typescript;
// TypeScript: an output with `strict = true`, and the messages of the compiler.
mod typescript_strict;

mod database {
    // The projection of the events guide, with PostgreSQL.
    mod projection;
}

mod slow {
    // Python: the verdicts of `apply --check` against real deployments.
    mod deployments;
    // Go: the runtime as a module that programs depend on.
    mod go_module;
    // Java: the library on the gRPC stubs.
    mod java;
    // Python: Django and FastAPI in their web servers.
    mod python_web;
    // Rust: the crate that programs depend on.
    pub(crate) mod rust_crate;
}

use qwerq_test_support as support;
