//! The documentation says what happens: pages are run, examples are built and used, and what
//! several files say is compared.

// The Helm chart.
mod chart;
// The compose files.
mod compose;
// The services of `examples/`, and their generated code.
mod examples;
// The client code in the messaging guides.
mod guides;
// README, quickstart and the examples that are made of commands.
mod pages;
// Runs the pods of the chart without Kubernetes.
mod pods;
// The program of clustering.md that uses two clusters.
mod several_clusters;
// The shop in three languages, with PostgreSQL.
mod shop;
// The unit for systemd, and the notices of the broker.
mod systemd;

use qwerq_test_support as support;
