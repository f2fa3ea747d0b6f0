//! `qwer-q outbox`: moves messages from a table of PostgreSQL to a broker.

/// The statements that create the tables.
pub const TABLES: &str = include_str!("tables.sql");
