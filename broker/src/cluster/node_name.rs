//! [`NodeName`]: a node's ID as operators write it, and the number that Raft uses for it.

use std::fmt;
use std::str::FromStr;

/// The longest name, which is the length of a DNS name.
const NAME_BYTES_MAX: usize = 253;

/// Numbers derived from names begin here: above those that people choose, and exact in JSON.
const DERIVED_FROM: u64 = 1 << 32;

/// A positive number, or a name such as `node-1` or `eu-west-a`.
///
/// `node-N` stands for the number N. Every other name gets a number from its checksum, so all
/// nodes and commands agree on it without a lookup. The numbers are stored, so this mapping must
/// not change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeName {
    number: u64,
    name: Option<String>,
}

impl NodeName {
    /// Returns the node's number.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns the name, or `None` if the ID was written as a number.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }
}

impl FromStr for NodeName {
    type Err = String;

    fn from_str(text: &str) -> Result<NodeName, String> {
        if let Ok(number @ 1..) = text.parse::<u64>() {
            return Ok(NodeName { number, name: None });
        }

        let is_name = text.len() <= NAME_BYTES_MAX
            && text.starts_with(|first: char| first.is_ascii_alphanumeric())
            && text.contains(|any: char| any.is_ascii_alphabetic())
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        if !is_name {
            return Err(
                "a node ID is a number from 1, or a name of letters, digits, `-`, `_` and \
                `.`, such as node-1"
                    .to_owned(),
            );
        }

        let suffix = text.strip_prefix("node-").filter(|digits| !digits.starts_with('0'));
        let number = suffix
            .and_then(|digits| digits.parse().ok())
            .unwrap_or_else(|| DERIVED_FROM + u64::from(crc32c::crc32c(text.as_bytes())));
        Ok(NodeName { number, name: Some(text.to_owned()) })
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => f.write_str(name),
            None => self.number.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_stable_and_distinct_numbers() {
        let number = |text: &str| text.parse::<NodeName>().map(|id| id.number()).ok();
        assert_eq!((number("7"), number("node-7")), (Some(7), Some(7)));
        assert_eq!(number("a"), Some(0x1_c1d0_4330));
        assert_ne!(number("eu-1"), number("us-1"));
        for derived in ["node-0", "node-07", "qwerq-0.mq.svc", "3f9a"] {
            assert!(number(derived) >= Some(DERIVED_FROM), "{derived}");
        }
        for wrong in ["", "0", "-1", "1.5", "a b", "a=b", "a,b", "-a", "ä", &"a".repeat(254)] {
            assert_eq!(number(wrong), None, "{wrong}");
        }
    }
}
