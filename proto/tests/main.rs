//! Frames, and the files and pages that are made of the protocol. Each file says what it tests.

mod clients;
mod frames;
mod generated;
mod protocol_page;
mod queue_options;
mod secrets;
mod vectors;

mod support;
