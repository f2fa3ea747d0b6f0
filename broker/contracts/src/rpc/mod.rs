//! The gRPC service of a queue: its .proto file, and the package that names its queue and version.
//!
//! `gen` writes these files, and the broker's gRPC port describes itself with them. This module
//! depends on neither. docs/adr/protocols/0111 explains the design.

use std::fmt::{self, Write};

use crate::Fingerprint;

/// The import path of the types that all services share.
pub const SHARED_PATH: &str = "qwerq/rpc/v1/rpc.proto";

/// The text of that file.
pub const SHARED_SOURCE: &str = include_str!("rpc.proto");

/// The queue and the contract version that a service is for. It displays as the service's package,
/// such as `qwerq.q_jobs_0finished.c_active`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Package {
    /// The queue's name.
    pub queue: String,
    /// The fingerprint, or `None` for whichever version is active.
    pub contract: Option<Fingerprint>,
    /// Whether the version's messages have fields with `debug_redact`. A broker that does not know
    /// the version has no other way to tell.
    pub has_secrets: bool,
}

/// The end of the package of a version with secret fields.
const SECRET_SUFFIX: &str = "_secret";

/// The characters of a queue's name that an identifier lacks, and the escape character itself. Each
/// is written as `_` and its partner.
const ESCAPES: [(char, char); 3] = [('_', '_'), ('.', '0'), ('-', '1')];

impl Package {
    /// Returns the package for whichever version of `queue` is active.
    #[must_use]
    pub fn active(queue: &str) -> Package {
        Package { queue: queue.to_owned(), contract: None, has_secrets: false }
    }

    /// Parses the package at the start of a full name, whose parts `separator` joins. Also returns
    /// the rest of the name.
    #[must_use]
    pub fn split(name: &str, separator: char) -> Option<(Package, &str)> {
        let mut parts = name.splitn(4, separator);
        let ("qwerq", queue, version) = (parts.next()?, parts.next()?, parts.next()?) else {
            return None;
        };
        let (version, has_secrets) = match version.strip_suffix(SECRET_SUFFIX) {
            Some(version) => (version, true),
            None => (version, false),
        };
        let contract = match version.strip_prefix("c_")? {
            "active" => None,
            digits => Some(hex::FromHex::from_hex(digits).ok()?),
        };
        let queue = unescape(queue.strip_prefix("q_")?)?;
        Some((Package { queue, contract, has_secrets }, parts.next()?))
    }
}

fn unescape(escaped: &str) -> Option<String> {
    let mut name = String::with_capacity(escaped.len());
    let mut letters = escaped.chars();
    while let Some(letter) = letters.next() {
        if letter == '_' {
            let partner = letters.next()?;
            name.push(ESCAPES.iter().find(|escape| escape.1 == partner)?.0);
        } else {
            name.push(letter);
        }
    }
    Some(name)
}

impl fmt::Display for Package {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("qwerq.q_")?;
        for letter in self.queue.chars() {
            match ESCAPES.iter().find(|escape| escape.0 == letter) {
                Some((_, partner)) => write!(f, "_{partner}")?,
                None => f.write_char(letter)?,
            }
        }
        match self.contract {
            Some(fingerprint) => write!(f, ".c_{}", hex::encode(fingerprint))?,
            None => f.write_str(".c_active")?,
        }
        if self.has_secrets {
            f.write_str(SECRET_SUFFIX)?;
        }
        Ok(())
    }
}

/// The service of a queue. It displays as its definition and those of its own messages, which
/// follow a file's package, imports and options. The file must import [`SHARED_PATH`].
///
/// A type is written as in a field, such as `.shop.v1.Order`. On the wire, a message field equals
/// one of `bytes`, so the broker reads every service as the one whose types are `optional bytes`.
#[derive(Debug, Clone, Copy)]
pub struct Service<'a> {
    /// The name of the service, and the prefix of its messages. The broker ignores it.
    pub name: &'a str,
    /// The type that Publish takes.
    pub published: &'a str,
    /// The type that Take returns.
    pub taken: &'a str,
    /// The type of the result in an Ack, if the contract has one.
    pub result: Option<&'a str>,
}

impl fmt::Display for Service<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Service { name, published, taken, result } = *self;
        let ack = match result {
            Some(_) => format!("{name}Ack"),
            None => ".qwerq.rpc.v1.Leases".to_owned(),
        };
        write!(
            f,
            include_str!("service.txt"),
            name = name,
            published = published,
            taken = taken,
            ack = ack
        )?;
        match result {
            Some(result) => write!(f, include_str!("ack.txt"), name = name, result = result),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_names_its_queue_and_version_without_ambiguity() {
        for (queue, contract, has_secrets) in [
            ("a.b", None, false),
            ("a_0b", None, false),
            ("-_.1", Some([0xab; 32]), false),
            ("a_secret", Some([0xab; 32]), true),
        ] {
            let package = Package { queue: queue.to_owned(), contract, has_secrets };
            let method = format!("{package}.Any/Take");
            assert_eq!(Package::split(&method, '.'), Some((package, "Any/Take")));
        }
        let package = Package::active("jobs.mail-v_2");
        assert_eq!(package.to_string(), "qwerq.q_jobs_0mail_1v__2.c_active");

        for name in ["qwerq.rpc.v1.Leases", "qwerq.q_a_.c_active.A", "qwerq.q_a.c_ab.A"] {
            assert_eq!(Package::split(name, '.'), None, "{name}");
        }
    }
}
