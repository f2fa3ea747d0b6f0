//! The names of the tokens that a client has used. They tell apart services that report the same
//! client name.
//!
//! They are not part of a client's identity, so they change neither how contracts match clients
//! nor how many clients the broker can remember.

use std::sync::Arc;

use prost::Message;
use qwerq_core::Millis;

use super::records::is_same_day;
use crate::token::Principal;

/// The maximum number of tokens to remember for one client and use. The least recently seen are
/// forgotten first. A connected client's token is always known.
pub(super) const TOKENS_MAX: usize = 16;

/// Returns the name to record for a caller, or `None` on a broker without tokens.
pub(in crate::shard) fn token_name(principal: &Principal) -> Option<Arc<str>> {
    match principal {
        Principal::Anonymous(_) => None,
        Principal::Admin | Principal::Token(_) => Some(principal.to_string().into()),
    }
}

/// The stored form of a token's name.
#[derive(Clone, PartialEq, Message)]
pub(super) struct TokenRow {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    last: u64,
}

/// The names of tokens, each with the time when it was last seen.
#[derive(Debug, Default)]
pub(super) struct TokenNames(Vec<(Arc<str>, Millis)>);

impl TokenNames {
    pub(super) fn from_rows(rows: Vec<TokenRow>) -> TokenNames {
        TokenNames(rows.into_iter().map(|row| (row.name.into(), row.last)).collect())
    }

    pub(super) fn to_rows(&self) -> Vec<TokenRow> {
        self.iter().map(|(name, last)| TokenRow { name: name.to_string(), last }).collect()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, Millis)> {
        self.0.iter().map(|(name, last)| (name, *last))
    }

    /// Notes a token. Returns whether that is its first use on that day, which must be stored.
    pub(super) fn saw(&mut self, token: &Arc<str>, at: Millis) -> bool {
        if let Some((_, last)) = self.0.iter_mut().find(|(name, _)| name == token) {
            let is_new_day = at > *last && !is_same_day(*last, at);
            *last = at.max(*last);
            return is_new_day;
        }

        self.0.push((Arc::clone(token), at));
        if self.0.len() > TOKENS_MAX {
            self.0.sort_by_key(|(_, last)| *last);
            self.0.remove(0);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: Millis = 24 * 60 * 60 * 1_000;

    #[test]
    fn token_is_stored_once_a_day_and_the_oldest_is_forgotten_at_the_limit() {
        let mut tokens = TokenNames::default();
        let first = Arc::from("first");
        assert_eq!([1, 2, DAY_MS, 3].map(|at| tokens.saw(&first, at)), [true, false, true, false]);

        for number in 0..TOKENS_MAX {
            assert!(tokens.saw(&number.to_string().into(), DAY_MS + 1));
        }
        assert_eq!(tokens.iter().count(), TOKENS_MAX);
        assert!(tokens.iter().all(|(name, _)| *name != first));
    }
}
