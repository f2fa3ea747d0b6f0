//! The compiler and the code that it generates. Each file says what it tests.
//!
//! Tests that run another compiler on the output are in `toolchains/`.

mod config;
mod contracts;
mod editions;
mod folder;
mod go;
mod go_packages;
mod golden;
mod layers;
mod mutants;
mod python;
mod rust;
mod text;
mod typescript;

mod support;
