//! The values of the queue options that take one of a few words, such as `on_failure`.
//!
//! They travel as text on the wire. [`queue_option`](crate::queue_option) describes the options.

use std::fmt;
use std::str::FromStr;

/// The error for a value that an option does not accept.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{given}` is not a {option}; expected one of {known}")]
pub struct UnknownWord {
    /// The name of the option.
    pub option: &'static str,
    /// The rejected value.
    pub given: String,
    /// The accepted values, separated by commas.
    pub known: &'static str,
}

/// Defines an enum that is parsed from, and displayed as, one word per variant.
macro_rules! words {
    (
        $(#[$doc:meta])*
        $name:ident, $option:literal, $known:literal {
            $($(#[$variant_doc:meta])* $variant:ident = $word:literal;)*
        }
    ) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)*
        }

        impl $name {
            /// Returns the value as users write it.
            #[must_use]
            pub fn word(self) -> &'static str {
                match self { $($name::$variant => $word,)* }
            }
        }

        impl FromStr for $name {
            type Err = UnknownWord;

            fn from_str(word: &str) -> Result<$name, UnknownWord> {
                match word {
                    $($word => Ok($name::$variant),)*
                    _ => Err(UnknownWord {
                        option: $option,
                        given: word.to_owned(),
                        known: $known,
                    }),
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.word())
            }
        }
    };
}

words! {
    /// Whether settled messages are deleted or kept for replay.
    Mode, "mode", "queue, stream" {
        /// A message is deleted when all groups have settled it.
        Queue = "queue";
        /// An append-only log, in which readers keep an offset.
        Stream = "stream";
    }
}

words! {
    /// What happens to a message that has used up its deliveries or was rejected.
    OnFailure, "on_failure", "dlq, drop, retry-forever" {
        /// It moves to the dead letter queue.
        Dlq = "dlq";
        /// It is settled and discarded.
        Drop = "drop";
        /// It is redelivered without limit.
        RetryForever = "retry-forever";
    }
}

words! {
    /// Whether a queue accepts unknown fields, and payloads without a contract.
    SchemaMode, "schema_mode", "permissive, strict" {
        /// They are accepted.
        Permissive = "permissive";
        /// They are refused.
        Strict = "strict";
    }
}

words! {
    /// What happens to a payload that breaks the contract.
    OnInvalid, "on_invalid", "reject, dlq" {
        /// The publish is refused.
        Reject = "reject";
        /// It is stored in the dead letter queue, and the reply reports that.
        Dlq = "dlq";
    }
}

words! {
    /// How the value rules of a queue's contract are applied.
    Rules, "mode of the value rules", "off, warn, enforce" {
        /// They are not evaluated.
        Off = "off";
        /// A message that breaks a rule is accepted and reported.
        Warn = "warn";
        /// A message that breaks a rule violates the contract.
        Enforce = "enforce";
    }
}

words! {
    /// Who may create the groups of a queue.
    Groups, "way to create groups", "auto, declared" {
        /// A group's first consumer may create it.
        Auto = "auto";
        /// Only a client that manages the queue may create groups.
        Declared = "declared";
    }
}

words! {
    /// What happens to a publish into a full queue.
    OnFull, "on_full", "reject, drop-settled, drop-oldest" {
        /// It is refused.
        Reject = "reject";
        /// It is refused, unless a stream can delete events that all groups have settled.
        DropSettled = "drop-settled";
        /// The oldest message that is not leased is deleted.
        DropOldest = "drop-oldest";
    }
}

words! {
    /// What happens to a message whose ttl has passed.
    OnExpiry, "on_expiry", "drop, dlq" {
        /// It is removed and counted.
        Drop = "drop";
        /// It moves to the dead letter queue.
        Dlq = "dlq";
    }
}

words! {
    /// What happens to a new message that matches the filter of no group.
    OnUnmatched, "on_unmatched", "drop, dlq" {
        /// It is removed and counted.
        Drop = "drop";
        /// It moves to the dead letter queue.
        Dlq = "dlq";
    }
}

words! {
    /// What happens to a message that its consumer's contract version would misread.
    OnIncompatible, "on_incompatible", "deliver, dlq" {
        /// It is delivered, with a warning.
        Deliver = "deliver";
        /// It moves to the dead letter queue.
        Dlq = "dlq";
    }
}

words! {
    /// How long a message holds its unique key.
    UniqueUntil, "unique_until", "started, finished" {
        /// Until a group has received it.
        Started = "started";
        /// Until all groups have settled it.
        Finished = "finished";
    }
}

words! {
    /// How much of a contract a new version must keep.
    Level, "compatibility level", "none, wire, wire-json, source" {
        /// Any change is allowed.
        None = "none";
        /// Binary payloads stay readable.
        Wire = "wire";
        /// Binary and JSON payloads stay readable.
        WireJson = "wire-json";
        /// Payloads stay readable, and code that uses the generated types still compiles.
        Source = "source";
    }
}

words! {
    /// Which side must keep working.
    Direction, "compatibility direction", "backward, forward, full" {
        /// New readers read old messages.
        Backward = "backward";
        /// Old readers read new messages.
        Forward = "forward";
        /// Both backward and forward.
        Full = "full";
    }
}

words! {
    /// The versions that a new version is checked against.
    Against, "compatibility base", "last, all" {
        /// The active version.
        Last = "last";
        /// Every version that is not retired.
        All = "all";
    }
}

/// The rule that a new version of a contract must keep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Compatibility {
    /// How much of the contract must be kept.
    pub level: Level,
    /// Which side must keep working.
    pub direction: Direction,
    /// The versions to check against.
    pub against: Against,
}

impl fmt::Display for Compatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{},{}", self.level, self.direction, self.against)
    }
}

impl FromStr for Compatibility {
    type Err = UnknownWord;

    /// Parses `LEVEL[,DIRECTION[,AGAINST]]`. The defaults are `full` and `last`.
    fn from_str(text: &str) -> Result<Compatibility, UnknownWord> {
        let mut parts = text.splitn(3, ',').map(str::trim);
        let level = parts.next().unwrap_or_default().parse()?;
        let direction = parts.next().map_or(Ok(Direction::Full), str::parse)?;
        let against = parts.next().map_or(Ok(Against::Last), str::parse)?;
        Ok(Compatibility { level, direction, against })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compatibility_defaults_to_full_and_last() {
        assert_eq!("wire".parse::<Compatibility>().unwrap().to_string(), "wire,full,last");
        assert_eq!(
            "none,forward,all".parse::<Compatibility>().unwrap().to_string(),
            "none,forward,all"
        );
        assert!("wire,sideways".parse::<Compatibility>().is_err());
    }
}
