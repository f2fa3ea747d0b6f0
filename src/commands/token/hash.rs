//! `qwer-q token hash`: generates a secret and its hash, without a broker.

use clap::Args;
use qwerq_broker::token;
use serde_json::json;

use crate::failure::Failure;
use crate::output::{Output, secrets};

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
Put the hash into the settings file of `serve`, which may be in git. Keep the secret out of git:

  [[token]]
  name = 'billing'
  hash = 'sha256:...'
  consume = ['orders']
  publish = ['invoices.*']

Examples:
  qwer-q token hash billing
  qwer-q token hash billing --json | jq -r .secret";

#[derive(Debug, Args)]
pub(super) struct HashArgs {
    /// Name of the token
    name: String,
    /// Print one JSON object: name, secret and hash
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: HashArgs) -> Result<(), Failure> {
    if secrets::hidden(&args.name) != args.name {
        let failure = Failure::usage(
            "this command takes the name of a token, not a secret; it makes a new secret",
        );
        return Err(failure.next_step("give a name, such as `qwer-q token hash billing`"));
    }

    let secret = token::new_secret(&args.name);
    let hash = token::format_hash(&token::hash_of(secret.expose()));
    let mut output = Output::stdout();
    if args.json {
        output.json(&json!({ "name": args.name, "secret": secret.expose(), "hash": hash }))?;
    } else {
        output.line(format!("secret = {}", secret.expose()))?;
        output.line(format!("hash   = {hash}"))?;
    }
    output.flush()
}
