//! Parsers for user input. Their errors are user-facing messages.
//!
//! The commands that use them are in `src/commands/`.

pub mod bind;
pub mod confirmation;
pub mod filter;
pub mod harmful_tips;
pub mod interruption;
pub mod json_texts;
pub mod message_option;
pub mod own_options;
pub mod payload;
pub mod process_one;
pub mod queue_arg;
pub mod queue_option;
pub mod reading;
pub mod setting;
pub mod start_at;
pub mod text;
pub mod time;
pub mod token_file;
pub mod typo;
