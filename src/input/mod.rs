//! What users type and how it is parsed. A parser's error is a sentence for the user.
//!
//! Which command takes what is in `commands/`.

pub(crate) mod confirmation;
pub(crate) mod filter;
pub(crate) mod interruption;
pub(crate) mod json_texts;
pub(crate) mod message_option;
pub(crate) mod own_options;
pub(crate) mod payload;
pub(crate) mod queue_arg;
pub(crate) mod queue_option;
pub(crate) mod reading;
pub(crate) mod setting;
pub(crate) mod start_at;
pub(crate) mod text;
pub(crate) mod time;
