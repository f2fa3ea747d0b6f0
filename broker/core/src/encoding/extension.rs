//! Extensions: the mechanism by which format 9 and later add fields to a stored message.
//!
//! A list of extensions is a series of tag and content pairs, terminated by a 0. A message without
//! extensions has no list, so it keeps its old bytes and its old format. A reader refuses a tag
//! that it does not know.
//!
//! | where | the list stands | it is announced by |
//! |---|---|---|
//! | an item of an entry | behind the delay key | the last bit of the item's flags |
//! | the row of a delayed message | behind the delay key, which may be empty then | the row going on |
//! | the row of a chunk | before the lanes and priorities | a 0, with which no run of lanes begins |

use crate::encoding::codec::{DecodeError, Decoder};

/// Terminates a list. In the row of a chunk it also starts the list.
pub(crate) const MARK: u8 = 0;

/// Reads a list of extensions. `read` decodes the content of one extension, and returns whether it
/// knows the tag.
pub(crate) fn read_all<'a>(
    from: &mut Decoder<'a>,
    mut read: impl FnMut(u8, &mut Decoder<'a>) -> Result<bool, DecodeError>,
) -> Result<(), DecodeError> {
    loop {
        match from.byte()? {
            MARK => return Ok(()),
            tag if read(tag, from)? => {}
            tag => {
                return Err(DecodeError::Newer {
                    what: "extension of a message",
                    number: u64::from(tag),
                });
            }
        }
    }
}
