//! The opcodes, one byte each. The broker answers an unknown one with ERROR `unsupported`.
//!
//! This module does not know what a request does. Its rows are in `opcode/table.rs`.

mod table;

macro_rules! opcodes {
    ($($section:ident {
        $($name:ident = $value:literal, $text:literal, $sender:ident, $message:ident $(-> $reply:ident)? $({ $($facts:tt)* })?;)*
    })*) => {
        /// The type of a frame.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[repr(u8)]
        pub enum Opcode {
            $($(#[doc = concat!("Carries `", stringify!($message), "`; sender: ", stringify!($sender), ".")] $name = $value,)*)*
        }

        impl Opcode {
            /// Every opcode, in numeric order.
            pub const ALL: &'static [Opcode] = &sorted([$($(Opcode::$name,)*)*]);

            /// Returns the opcode of that number, if there is one.
            #[must_use]
            pub fn from_u8(value: u8) -> Option<Opcode> {
                match value {
                    $($($value => Some(Opcode::$name),)*)*
                    _ => None,
                }
            }

            /// Returns the name that docs/reference/protocol.md uses, such as `PUBLISH_ACK`.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $($(Opcode::$name => $text,)*)*
                }
            }

            /// Returns which side sends this frame: `client`, `broker` or `both`.
            #[must_use]
            pub fn sender(self) -> &'static str {
                match self {
                    $($(Opcode::$name => stringify!($sender),)*)*
                }
            }

            /// Returns the name of the payload's message type in wire.proto.
            #[must_use]
            pub fn message(self) -> &'static str {
                match self {
                    $($(Opcode::$name => stringify!($message),)*)*
                }
            }

            fn reply(self) -> Option<Opcode> {
                match self {
                    $($($(Opcode::$name => Some(Opcode::$reply),)?)*)*
                    _ => None,
                }
            }
        }
    };
}

crate::opcode_table!(opcodes);

impl Opcode {
    /// Returns the name of the reply opcode and any condition for it, or an empty string if there
    /// is no reply.
    #[must_use]
    pub fn answer(self) -> &'static str {
        match self.reply() {
            Some(Opcode::Settled) => "SETTLED if `confirm`",
            Some(Opcode::ExtendVisibilityAck) => "EXTEND_VISIBILITY_ACK if `confirm`",
            Some(reply) => reply.name(),
            None => "",
        }
    }
}

/// Sorts by number. The standard library's sort is not `const`.
const fn sorted<const N: usize>(mut opcodes: [Opcode; N]) -> [Opcode; N] {
    let mut at = 1;
    while at < N {
        if at > 0 && opcodes[at - 1] as u8 > opcodes[at] as u8 {
            opcodes.swap(at - 1, at);
            at -= 1;
        } else {
            at += 1;
        }
    }
    opcodes
}

#[cfg(test)]
mod tests {
    use super::Opcode;

    #[test]
    fn numbers_and_names_are_unique_and_round_trip() {
        for (i, opcode) in Opcode::ALL.iter().enumerate() {
            assert_eq!(Opcode::from_u8(*opcode as u8), Some(*opcode));
            for other in &Opcode::ALL[i + 1..] {
                assert_ne!(opcode.name(), other.name());
                assert!((*opcode as u8) < *other as u8);
            }
        }
        assert_eq!(Opcode::from_u8(0), None);
        assert_eq!(Opcode::from_u8(0xff), None);
    }

    #[test]
    fn every_answer_is_an_opcode_of_the_broker() {
        for opcode in Opcode::ALL {
            let Some(name) = opcode.answer().split_whitespace().next() else { continue };
            let answer = Opcode::ALL.iter().find(|other| other.name() == name);
            assert!(
                answer.is_some_and(|answer| answer.sender() != "client"),
                "{} is answered by {name}",
                opcode.name()
            );
        }
    }
}
