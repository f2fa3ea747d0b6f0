//! Text output for tokens and newly created secrets.

use std::io::{self, IsTerminal};

use qwerq::Token;
use qwerq_json as json;
use qwerq_proto::secret::Secret;
use qwerq_text::timestamp;

use crate::failure::Failure;
use crate::output::table::{Overflow, Table};
use crate::output::{self, Output};

/// Formats tokens as a table.
pub(super) fn table(tokens: &[Token]) -> Table {
    let overflow = [
        ("MADE BY", Overflow::Hide),
        ("MADE", Overflow::Hide),
        ("RIGHTS", Overflow::KeepStart(20)),
        ("TOKEN", Overflow::KeepStart(12)),
    ];
    let mut table =
        Table::new(&["TOKEN", "RIGHTS", "EXPIRES", "MADE", "MADE BY"]).with_overflow(&overflow);
    for token in tokens {
        let rights: Vec<String> =
            token.rights.iter().map(|right| in_words(&right.right, &right.queues)).collect();
        table.row(vec![
            token.name.clone(),
            rights.join(", "),
            expires(token),
            if token.declared { "-".to_owned() } else { timestamp::format_ms(token.created_at_ms) },
            token.created_by.clone(),
        ]);
    }
    table
}

/// Formats the details of one token.
pub(super) fn facts(token: &Token) -> Table {
    let mut table = Table::new(&["FACT", "VALUE"]);
    let mut fact = |name: &str, value: String| table.row(vec![name.to_owned(), value]);
    fact("token", token.name.clone());
    for right in &token.rights {
        fact("may", in_words(&right.right, &right.queues));
    }
    fact("expires", expires(token));
    if !token.declared {
        fact("made", timestamp::format_ms(token.created_at_ms));
    }
    fact("made_by", token.created_by.clone());
    table
}

fn in_words(right: &str, queues: &str) -> String {
    if right == "admin" { right.to_owned() } else { format!("{right} {queues}") }
}

fn expires(token: &Token) -> String {
    token.expires_at_ms.map_or_else(|| "never".to_owned(), timestamp::format_ms)
}

/// Prints a new secret, alone on stdout so that scripts can capture it.
pub(super) fn say_secret(name: &str, secret: &Secret, as_json: bool) -> Result<(), Failure> {
    let mut output = Output::until_closed();
    match as_json {
        true => output
            .json(&json::Secret { name: name.to_owned(), secret: secret.expose().to_owned() })?,
        false => output.line(secret.expose())?,
    }
    if let Err(failure) = output.flush() {
        output::note(format!(
            "warning: the secret of the token {name} could not be written, and is lost; `qwer-q \
             token rotate {name}` creates another"
        ));
        return Err(failure);
    }

    if io::stderr().is_terminal() {
        output::note(format!(
            "note: this is the secret of the token {name}; it is not shown again"
        ));
    }
    Ok(())
}
