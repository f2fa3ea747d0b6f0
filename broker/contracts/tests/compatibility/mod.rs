//! What a new version of a contract breaks: the stated cases, and one small pair of schemas for
//! every rule.

mod evolution;
mod rules;
mod stricter;
