//! The token table that connections authenticate against. The shard keeps it up to date.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::{Duration, Instant};

use qwerq_proto::{ErrorCode, wire};
use rustc_hash::FxHashSet;
use tokio::time::sleep;

use super::declared::Declared;
use super::known::{Known, Source};
use super::named::unix_ms;
use super::principal::Principal;
use super::record::Record;
use super::secret::{Token, hash_of};
use super::throttle::Throttle;

/// The tokens of a broker.
#[derive(Debug)]
pub struct Tokens {
    /// `--auth-token`.
    admin: Option<Token>,
    /// The tokens declared in the settings file.
    declared: Vec<Declared>,
    current: RwLock<Current>,
    /// When the next token expires, or `u64::MAX` if none does. The shard reads it in each turn.
    next_end_ms: AtomicU64,
    attempts: Throttle,
}

#[derive(Debug, Default)]
struct Current {
    /// The shard has loaded the stored tokens.
    is_loaded: bool,
    known: Known,
    /// Whether there is any token. Anonymous sessions share this flag, and end when it is set.
    is_closed: Arc<AtomicBool>,
}

impl Tokens {
    /// Creates the table, before the stored tokens are loaded.
    #[must_use]
    pub fn new(auth_token: Option<&str>, declared: Vec<Declared>) -> Tokens {
        Tokens {
            admin: auth_token.map(Token::new),
            declared,
            current: RwLock::default(),
            next_end_ms: AtomicU64::new(u64::MAX),
            attempts: Throttle::default(),
        }
    }

    /// Creates a loaded table without stored tokens.
    pub(crate) fn in_tests(auth_token: Option<&str>) -> Arc<Tokens> {
        let tokens = Tokens::new(auth_token, Vec::new());
        tokens.load(std::iter::empty());
        Arc::new(tokens)
    }

    /// Loads all stored tokens. This revokes those that are gone or have changed.
    pub(crate) fn load<'a>(&self, stored: impl Iterator<Item = (&'a Arc<str>, &'a [u8])>) {
        self.change(|known| {
            let mut gone: FxHashSet<Arc<str>> = known.names().cloned().collect();
            for declared in &self.declared {
                gone.remove(declared.name());
                known.set(&declared.name().into(), Source::Settings, Some(&declared.record));
            }
            // A token of the settings file takes precedence.
            for (name, facts) in stored.filter(|(name, _)| self.declared(name).is_none()) {
                gone.remove(name);
                known.set(name, Source::Store, Some(&Record::read(facts)));
            }
            #[expect(clippy::iter_over_hash_type, reason = "the order of removals has no effect")]
            for name in &gone {
                known.set(name, Source::Store, None);
            }
        });
    }

    /// Updates these tokens, after [`Tokens::load`]. A value of `None` removes the token.
    pub(crate) fn update<'a>(
        &self,
        changed: impl IntoIterator<Item = (&'a str, Option<&'a [u8]>)>,
    ) {
        self.change(|known| {
            for (name, facts) in
                changed.into_iter().filter(|(name, _)| self.declared(name).is_none())
            {
                known.set(&name.into(), Source::Store, facts.map(Record::read).as_ref());
            }
        });
    }

    fn change(&self, change: impl FnOnce(&mut Known)) {
        // Only the shard changes them, and its panic ends the process.
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        change(&mut current.known);
        current.is_loaded = true;
        if self.admin.is_some() || !current.known.is_empty() {
            current.is_closed.store(true, Ordering::Relaxed);
        } else if current.is_closed.load(Ordering::Relaxed) {
            // Anonymous sessions stay invalid even if the last token is removed.
            current.is_closed = Arc::default();
        }
        self.next_end_ms
            .store(current.known.next_end_after(unix_ms()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    fn current(&self) -> RwLockReadGuard<'_, Current> {
        self.current.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether there is no token, so that everybody may do everything.
    #[must_use]
    pub fn are_none(&self) -> bool {
        self.admin.is_none() && !self.current().is_closed.load(Ordering::Relaxed)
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

    /// How long until the next token expires. Then the shard calls `update`.
    #[must_use]
    pub fn until_next_end(&self) -> Option<Duration> {
        let end = Some(self.next_end_ms.load(Ordering::Relaxed)).filter(|end| *end < u64::MAX);
        end.map(|end| Duration::from_millis(end.saturating_sub(unix_ms())))
    }

    /// Authenticates a secret. Returns `None` if no token has it.
    ///
    /// # Errors
    /// `unauthorized` if the token has expired or was revoked, or `starting` until the stored
    /// tokens are loaded.
    pub fn authenticate(&self, presented: &str) -> Result<Option<Principal>, wire::Error> {
        if self.admin.as_ref().is_some_and(|admin| admin.matches(presented)) {
            return Ok(Some(Principal::Admin));
        }
        let current = self.current();
        if !current.is_loaded {
            return Err(ErrorCode::Starting
                .with("the broker is starting; try again in a moment")
                .retry_after_ms(1_000));
        }

        if self.admin.is_none() && !current.is_closed.load(Ordering::Relaxed) {
            return Ok(Some(Principal::Anonymous(Arc::clone(&current.is_closed))));
        }
        // An older version may have stored the hash of an empty secret.
        let Some(named) =
            current.known.of(&hash_of(presented)).filter(|_| !presented.trim().is_empty())
        else {
            return Ok(None);
        };
        let principal = Principal::Token(Arc::clone(named));
        principal.check().map(|()| Some(principal))
    }

    /// Counts a wrong token, and delays its refusal if the address has sent many.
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
        let rights =
            vec![wire::TokenRight { right: "consume".to_owned(), queues: queues.to_owned() }];
        Record { secret_hash: hash_of(secret).to_vec(), rights, ..Record::default() }
            .encode_to_vec()
    }

    fn load(tokens: &Tokens, stored: &[(&str, Vec<u8>)]) {
        let stored: Vec<(Arc<str>, &[u8])> =
            stored.iter().map(|(name, facts)| ((*name).into(), facts.as_slice())).collect();
        tokens.load(stored.iter().map(|(name, facts)| (name, *facts)));
    }

    #[test]
    fn anonymous_sessions_end_when_the_first_token_is_created() {
        let tokens = Tokens::new(None, Vec::new());
        assert_eq!(
            tokens.authenticate("").expect_err("nothing is known").known_code(),
            Some(ErrorCode::Starting)
        );
        load(&tokens, &[]);
        let anybody =
            tokens.authenticate("whatever").expect("it is loaded").expect("the broker is open");
        assert!(tokens.are_none() && anybody.check().is_ok() && anybody.is_admin());
        load(&tokens, &[("billing", stored("secret", "orders"))]);
        assert!(!tokens.are_none() && anybody.check().is_err());
        assert!(tokens.authenticate("").expect("it is loaded").is_none());
        load(&tokens, &[]);
        assert!(tokens.are_none() && anybody.check().is_err());
        assert!(
            tokens
                .authenticate("")
                .expect("it is loaded")
                .is_some_and(|principal| principal.check().is_ok())
        );
    }

    #[test]
    fn a_reload_revokes_only_removed_or_changed_tokens() {
        let tokens = Tokens::new(Some("the admin's"), Vec::new());
        load(
            &tokens,
            &[("billing", stored("secret", "orders")), ("shop", stored("other", "carts"))],
        );
        let authenticate = |secret: &str| tokens.authenticate(secret).expect("it is loaded");
        let billing = authenticate("secret").expect("a token");
        let shop = authenticate("other").expect("a token");
        assert_eq!(
            (
                billing.to_string(),
                billing.may(Right::Consume, "orders"),
                billing.may(Right::Consume, "carts")
            ),
            ("billing".to_owned(), true, false)
        );
        assert_eq!(
            authenticate("the admin's").map(|principal| principal.to_string()),
            Some("admin".to_owned())
        );
        assert!(authenticate("").is_none() && authenticate("wrong").is_none());

        load(
            &tokens,
            &[("billing", stored("secret", "orders")), ("shop", stored("newer", "carts"))],
        );
        assert!(billing.check().is_ok());
        assert!(shop.check().expect_err("it was rotated").message.contains("`shop` was revoked"));
        load(&tokens, &[]);
        assert!(billing.check().is_err() && authenticate("secret").is_none());
    }

    #[test]
    fn a_session_stays_valid_until_its_rotated_secret_expires() {
        let tokens = Tokens::new(None, Vec::new());
        let record = Record::read(&stored("first", "orders"));
        load(&tokens, &[("billing", record.encode_to_vec())]);
        let billing = tokens.authenticate("first").expect("it is loaded").expect("a token");
        let rotate = |keep_former_ms| wire::TokenRotate {
            name: "billing".to_owned(),
            secret_hash: vec![8; 32].into(),
            keep_former_ms,
        };
        let rotated = record.rotate(&rotate(3_600_000)).expect("a secret");
        load(&tokens, &[("billing", rotated.encode_to_vec())]);
        assert!(billing.check().is_ok() && tokens.until_next_end().is_some());

        let over = Record { former_until_ms: 1, ..rotated };
        load(&tokens, &[("billing", over.encode_to_vec())]);
        assert!(
            billing
                .check()
                .expect_err("the hour is over")
                .message
                .contains("`billing` has expired")
        );
    }

    #[test]
    fn a_shared_secret_authenticates_as_the_first_token_by_name() {
        let tokens = Tokens::new(None, Vec::new());
        load(&tokens, &[("shop", stored("shared", "carts")), ("mail", stored("own", "mails"))]);
        let authenticate = |secret: &str| {
            tokens
                .authenticate(secret)
                .expect("it is loaded")
                .map(|principal| principal.to_string())
        };
        let mail = tokens.authenticate("own").expect("it is loaded").expect("a token");
        tokens.update([("billing", Some(&*stored("shared", "orders")))]);
        assert_eq!(authenticate("shared").as_deref(), Some("billing"));
        tokens.update([("billing", None)]);
        assert_eq!(authenticate("shared").as_deref(), Some("shop"));
        tokens.update([("shop", None)]);
        assert!(authenticate("shared").is_none() && mail.check().is_ok() && !tokens.are_none());
    }

    #[test]
    fn an_expired_token_is_refused_as_expired() {
        let tokens = Tokens::new(None, Vec::new());
        let record =
            Record { created_at_ms: 1, valid_ms: 5, ..Record::read(&stored("secret", "orders")) };
        load(&tokens, &[("billing", record.encode_to_vec())]);
        assert!(
            tokens
                .authenticate("secret")
                .expect_err("it has ended")
                .message
                .contains("`billing` has expired")
        );
        assert_eq!(tokens.until_next_end(), None);
    }
}
