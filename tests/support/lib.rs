//! What the tests of the root package share: the real binary as a child process, a bare connection that speaks frames, and
//! payloads that know where they are broken.

#![allow(dead_code, reason = "each test binary uses a part of it")]

pub(crate) mod broker;
pub(crate) mod browser;
pub(crate) mod cargo;
pub(crate) mod certificates;
pub(crate) mod child;
pub(crate) mod cli;
pub(crate) mod collector;
pub(crate) mod compaction;
pub(crate) mod conversation;
pub(crate) mod corpus;
pub(crate) mod disk;
pub(crate) mod examples;
pub(crate) mod find;
pub(crate) mod go;
pub(crate) mod groups;
pub(crate) mod http;
pub(crate) mod lanes;
pub(crate) mod link;
pub(crate) mod memory;
pub(crate) mod node;
pub(crate) mod nodes;
pub(crate) mod page;
pub(crate) mod patience;
pub(crate) mod payloads;
pub(crate) mod postgres;
pub(crate) mod program;
pub(crate) mod project;
pub(crate) mod protection;
pub(crate) mod python;
pub(crate) mod raw;
pub(crate) mod records;
pub(crate) mod regions;
pub(crate) mod relay;
pub(crate) mod report;
pub(crate) mod repository;
pub(crate) mod session;
pub(crate) mod signal;
pub(crate) mod terminal;
pub(crate) mod tool;
