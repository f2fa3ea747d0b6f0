//! Tokens, their permissions, and new secrets.

use qwerq_proto::wire;
use qwerq_text::timestamp::format_ms;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A permission on the queues that match a pattern.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenRight {
    /// `publish`, `consume`, `call`, `serve`, `monitor`, `check`, `look`, `contract`, `manage` or
    /// `admin`.
    #[schema(example = "publish")]
    pub right: String,
    /// A queue name pattern, in which `*` matches any characters. `admin` applies to all queues.
    /// `consume` also accepts `QUEUE:GROUP`, which limits it to that group.
    #[serde(default)]
    #[schema(example = "invoices.*")]
    pub queues: String,
}

/// A token. The broker does not store its secret.
#[derive(Debug, Serialize, ToSchema)]
pub struct Token {
    /// Its name.
    #[schema(example = "billing")]
    pub name: String,
    /// The token's permissions.
    pub rights: Vec<TokenRight>,
    /// When the token was created or last rotated. Null if it is declared in the broker's settings.
    #[schema(format = DateTime)]
    pub created_at: Option<String>,
    /// When it expires.
    #[schema(format = DateTime)]
    pub expires_at: Option<String>,
    /// Who created it: a token's name, `admin` for `--auth-token`, `anybody`, or `settings`.
    pub created_by: String,
}

impl From<wire::Token> for Token {
    fn from(token: wire::Token) -> Token {
        let right =
            |right: wire::TokenRight| TokenRight { right: right.right, queues: right.queues };
        Token {
            name: token.name,
            rights: token.rights.into_iter().map(right).collect(),
            created_at: (!token.declared).then(|| format_ms(token.created_at_ms)),
            expires_at: token.expires_at_ms.map(format_ms),
            created_by: token.created_by,
        }
    }
}

/// A new secret. It is returned only once.
#[derive(Serialize, ToSchema)]
pub struct Secret {
    /// The name of the token.
    #[schema(example = "billing")]
    pub name: String,
    /// The secret that clients present. The broker stores only its hash.
    pub secret: String,
}
