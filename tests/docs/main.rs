//! Checks the documentation: runs its pages, builds and runs the examples, and compares files that
//! must agree.

// The files that `.dockerignore` passes to the image's build.
mod build_context;
// The services of `examples/`, and their generated code.
mod examples;
// The client code in the messaging guides.
mod guides;
// README, quickstart and the examples that are made of commands.
mod pages;
// Runs the pods of the chart without Kubernetes.
mod pods;
// The container and the commands of production.md.
mod production;

mod database {
    // The shop in three languages, with PostgreSQL.
    mod shop;
}

mod slow {
    // The Helm chart.
    mod chart;
    // The compose files.
    mod compose;
    // The NestJS and Django examples.
    mod frameworks;
    // The program of clustering.md that uses two clusters.
    mod several_clusters;
    // The Spring Boot, Ruby and PHP examples.
    mod stub_workers;
    // The systemd unit, and the broker's notifications.
    mod systemd;
}

use qwerq_test_support as support;
