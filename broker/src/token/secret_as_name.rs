//! Handles requests that pass a secret instead of a token name. The error must not repeat the
//! secret, because the audit trail stores refusals.

use qwerq_proto::{ErrorCode, secret, wire};

use super::principal::Principal;
use super::record::secret_as_name;
use super::table::Tokens;

impl Tokens {
    /// Builds the error for an unknown token name. The name may be a mistyped secret, so it appears
    /// only in a detail, which is not recorded.
    #[must_use]
    pub fn not_found(&self, name: &str) -> wire::Error {
        let text = match self.authenticate(name) {
            Ok(Some(Principal::Token(named))) => {
                format!("this is the secret of the token `{}`; use its name instead", named.name)
            }
            _ if self.is_secret(name) => {
                "this is a secret; use the name of its token, which `qwer-q token list` shows"
                    .to_owned()
            }
            _ => {
                return ErrorCode::TokenNotFound
                    .with("there is no token of this name; `qwer-q token list` shows all")
                    .detail("token", name);
            }
        };
        ErrorCode::TokenNotFound.with(text)
    }

    /// Refuses a secret as the name of a new token.
    ///
    /// # Errors
    /// `invalid-name`.
    pub(crate) fn check_new_name(&self, name: &str) -> Result<(), wire::Error> {
        if self.is_secret(name) { Err(secret_as_name()) } else { Ok(()) }
    }

    /// Whether the text is or was a secret of this broker, or has the form of one.
    fn is_secret(&self, text: &str) -> bool {
        let is_known = match self.authenticate(text) {
            Ok(principal) => matches!(principal, Some(Principal::Admin | Principal::Token(_))),
            Err(ended) => ended.details.contains_key("token"),
        };
        is_known || secret::hidden(text) != text
    }
}
