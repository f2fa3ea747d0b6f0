//! All tokens, as connections look them up. The shard keeps them current.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use qwerq_proto::{ErrorCode, wire};
use rustc_hash::FxHashMap;
use tokio::time::sleep;

use super::attempts::Attempts;
use super::declared::Declared;
use super::grant::Grants;
use super::named::{Named, unix_ms};
use super::record::Record;
use super::secret::{Token, hash_of};
use super::who::Who;

/// The tokens of a broker.
#[derive(Debug)]
pub struct Tokens {
    /// `--auth-token`.
    admin: Option<Token>,
    /// Those of the settings.
    declared: Vec<Declared>,
    known: ArcSwap<Known>,
    attempts: Attempts,
}

#[derive(Debug, Default)]
struct Known {
    /// The shard has read what is stored.
    is_loaded: bool,
    /// By the hash of the secret, so that looking one up tells nobody how much of it was right.
    by_hash: FxHashMap<[u8; 32], Arc<Named>>,
    /// When the next token ends by itself.
    next_end_ms: Option<u64>,
    /// Whether there is any token. Whoever came in while there was none hears of it.
    is_closed: Arc<AtomicBool>,
}

impl Tokens {
    /// The tokens of a broker that has not read yet which ones are stored.
    #[must_use]
    pub fn new(auth_token: Option<&str>, declared: Vec<Declared>) -> Tokens {
        Tokens { admin: auth_token.map(Token::new), declared, known: ArcSwap::default(), attempts: Attempts::default() }
    }

    /// Those of a broker that stores none.
    pub(crate) fn in_tests(auth_token: Option<&str>) -> Arc<Tokens> {
        let tokens = Tokens::new(auth_token, Vec::new());
        tokens.load(std::iter::empty());
        Arc::new(tokens)
    }

    /// Takes in what is stored of every token. Those that are gone, or have changed, let nobody in any more.
    pub(crate) fn load<'a>(&self, stored: impl Iterator<Item = (&'a Arc<str>, &'a [u8])>) {
        let before = self.known.load();
        let mut by_hash = FxHashMap::default();
        let mut is_closed = self.admin.is_some();
        let declared = self.declared.iter().map(|declared| (declared.name().into(), declared.record.clone()));
        // One of the settings is the one that counts.
        let stored = stored.filter(|(name, _)| self.declared(name).is_none()).map(|(name, facts)| (Arc::clone(name), Record::read(facts)));
        for (name, record) in declared.chain(stored) {
            is_closed = true;
            let current = (&record.secret_hash, record.expires_at_ms());
            let former = (&record.former_hash, Some(record.former_until_ms));
            for (hash, expires_at_ms) in [current, former] {
                let Ok(hash) = <[u8; 32]>::try_from(hash.as_slice()) else { continue };
                let grants = Grants::stored(&record.rights);
                let expires_at_ms = expires_at_ms.unwrap_or(u64::MAX);
                let named = match before.by_hash.get(&hash).filter(|known| known.is_same(&name, &grants)) {
                    Some(known) => {
                        known.expires_at_ms.store(expires_at_ms, Ordering::Relaxed);
                        Arc::clone(known)
                    }
                    None => {
                        let (expires_at_ms, is_revoked) = (AtomicU64::new(expires_at_ms), AtomicBool::new(false));
                        Arc::new(Named { name: Arc::clone(&name), grants, expires_at_ms, is_revoked })
                    }
                };
                // One secret has the rights of one token: those of the settings come first.
                by_hash.entry(hash).or_insert(named);
            }
        }
        let gone = before.by_hash.iter().filter(|(hash, named)| by_hash.get(*hash).is_none_or(|now| !Arc::ptr_eq(now, named)));
        gone.for_each(|(_, named)| named.is_revoked.store(true, Ordering::Relaxed));
        let is_still_open = !is_closed && !before.is_closed.load(Ordering::Relaxed);
        if is_closed {
            before.is_closed.store(true, Ordering::Relaxed);
        }
        let is_closed = if is_closed || is_still_open { Arc::clone(&before.is_closed) } else { Arc::default() };
        let now = unix_ms();
        let next_end_ms =
            by_hash.values().map(|named| named.expires_at_ms.load(Ordering::Relaxed)).filter(|end| (now + 1..u64::MAX).contains(end)).min();
        self.known.store(Arc::new(Known { is_loaded: true, by_hash, next_end_ms, is_closed }));
    }

    /// Whether there is no token, so that everybody may do everything.
    #[must_use]
    pub fn are_none(&self) -> bool {
        self.admin.is_none() && !self.known.load().is_closed.load(Ordering::Relaxed)
    }

    /// The token of the settings that has this name.
    #[must_use]
    pub fn declared(&self, name: &str) -> Option<&Declared> {
        self.declared.iter().find(|declared| declared.name() == name)
    }

    /// All tokens of the settings.
    #[must_use]
    pub fn all_declared(&self) -> &[Declared] {
        &self.declared
    }

    /// Whether `--auth-token` is set.
    #[must_use]
    pub fn has_auth_token(&self) -> bool {
        self.admin.is_some()
    }

    /// How long until a token ends by itself, if one does. Then they are to be taken in again.
    #[must_use]
    pub fn until_next_end(&self) -> Option<Duration> {
        self.known.load().next_end_ms.map(|end| Duration::from_millis(end.saturating_sub(unix_ms())))
    }

    /// Whose token this is; `None`: nobody's.
    ///
    /// # Errors
    /// `unauthorized` for one that has ended, `starting` while it is not known which ones there are.
    pub fn whose(&self, presented: &str) -> Result<Option<Who>, wire::Error> {
        if self.admin.as_ref().is_some_and(|admin| admin.matches(presented)) {
            return Ok(Some(Who::Admin));
        }
        let known = self.known.load();
        if !known.is_loaded {
            return Err(ErrorCode::Starting.with("the broker is starting; try again in a moment").retry_after_ms(1_000));
        }
        if self.admin.is_none() && !known.is_closed.load(Ordering::Relaxed) {
            return Ok(Some(Who::Anybody(Arc::clone(&known.is_closed))));
        }
        // An older version may have stored the hash of an empty secret.
        let Some(named) = known.by_hash.get(&hash_of(presented)).filter(|_| !presented.trim().is_empty()) else { return Ok(None) };
        let who = Who::Token(Arc::clone(named));
        who.check().map(|()| Some(who))
    }

    /// Counts a refusal, and waits with it when its address has had many.
    pub async fn refuse(&self, address: Option<IpAddr>) {
        let Some(address) = address else { return };
        let wait = self.attempts.failed(address, Instant::now());
        if !wait.is_zero() {
            sleep(wait).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::super::right::Right;
    use super::*;

    fn stored(secret: &str, queues: &str) -> Vec<u8> {
        let rights = vec![wire::TokenRight { right: "consume".to_owned(), queues: queues.to_owned() }];
        Record { secret_hash: hash_of(secret).to_vec(), rights, ..Record::default() }.encode_to_vec()
    }

    fn load(tokens: &Tokens, stored: &[(&str, Vec<u8>)]) {
        let stored: Vec<(Arc<str>, &[u8])> = stored.iter().map(|(name, facts)| ((*name).into(), facts.as_slice())).collect();
        tokens.load(stored.iter().map(|(name, facts)| (name, *facts)));
    }

    #[test]
    fn whoever_came_in_without_a_token_is_out_when_there_is_one() {
        let tokens = Tokens::new(None, Vec::new());
        assert_eq!(tokens.whose("").expect_err("nothing is known").known_code(), Some(ErrorCode::Starting));
        load(&tokens, &[]);
        let anybody = tokens.whose("whatever").expect("it is loaded").expect("the broker is open");
        assert!(tokens.are_none() && anybody.check().is_ok() && anybody.is_admin());
        load(&tokens, &[("billing", stored("secret", "orders"))]);
        assert!(!tokens.are_none() && anybody.check().is_err());
        assert!(tokens.whose("").expect("it is loaded").is_none());
        load(&tokens, &[]);
        assert!(tokens.are_none() && anybody.check().is_err());
        assert!(tokens.whose("").expect("it is loaded").is_some_and(|who| who.check().is_ok()));
    }

    #[test]
    fn a_token_goes_on_while_it_is_the_same_and_ends_when_it_is_gone_or_another() {
        let tokens = Tokens::new(Some("the admin's"), Vec::new());
        load(&tokens, &[("billing", stored("secret", "orders")), ("shop", stored("other", "carts"))]);
        let whose = |secret: &str| tokens.whose(secret).expect("it is loaded");
        let (billing, shop) = (whose("secret").expect("a token"), whose("other").expect("a token"));
        assert_eq!(
            (billing.to_string(), billing.may(Right::Consume, "orders"), billing.may(Right::Consume, "carts")),
            ("billing".to_owned(), true, false)
        );
        assert_eq!(whose("the admin's").map(|who| who.to_string()), Some("admin".to_owned()));
        assert!(whose("").is_none() && whose("wrong").is_none());
        load(&tokens, &[("billing", stored("secret", "orders")), ("shop", stored("newer", "carts"))]);
        assert!(billing.check().is_ok());
        assert!(shop.check().expect_err("it was rotated").message.contains("`shop` was revoked"));
        load(&tokens, &[]);
        assert!(billing.check().is_err() && whose("secret").is_none());
    }

    #[test]
    fn whoever_came_in_by_a_secret_stays_while_a_rotation_keeps_it() {
        let tokens = Tokens::new(None, Vec::new());
        let record = Record::read(&stored("first", "orders"));
        load(&tokens, &[("billing", record.encode_to_vec())]);
        let billing = tokens.whose("first").expect("it is loaded").expect("a token");
        let rotate = |keep_former_ms| wire::TokenRotate { name: "billing".to_owned(), secret_hash: vec![8; 32].into(), keep_former_ms };
        let rotated = record.rotate(&rotate(3_600_000)).expect("a secret");
        load(&tokens, &[("billing", rotated.encode_to_vec())]);
        assert!(billing.check().is_ok() && tokens.until_next_end().is_some());
        let over = Record { former_until_ms: 1, ..rotated };
        load(&tokens, &[("billing", over.encode_to_vec())]);
        assert!(billing.check().expect_err("the hour is over").message.contains("`billing` has expired"));
    }

    #[test]
    fn a_token_whose_time_is_over_says_so() {
        let tokens = Tokens::new(None, Vec::new());
        let record = Record { created_at_ms: 1, valid_ms: 5, ..Record::read(&stored("secret", "orders")) };
        load(&tokens, &[("billing", record.encode_to_vec())]);
        assert!(tokens.whose("secret").expect_err("it has ended").message.contains("`billing` has expired"));
        assert_eq!(tokens.until_next_end(), None);
    }
}
