//! A queue whose groups must be declared, and a token for one group.

use std::net::SocketAddr;

use qwerq_proto::{Opcode, wire};
use sha2::{Digest, Sha256};

use super::raw::Raw;

/// The secrets of the admin token `ops` and the group token `mailer`.
pub const OPS: &str = "the secret of ops";
pub const MAILER: &str = "the secret of the mailer";

pub fn connected(address: SocketAddr, secret: &str) -> Raw {
    let mut raw = Raw::connect(address);
    raw.send(
        Opcode::Hello,
        None,
        &wire::Hello {
            min_protocol: 1,
            max_protocol: 1,
            token: secret.to_owned(),
            ..wire::Hello::default()
        },
    );
    let _: wire::HelloAck = raw.expect(Opcode::HelloAck);
    raw
}

fn token(name: &str, secret: &str, right: &str, queues: &str) -> wire::TokenCreate {
    let rights = vec![wire::TokenRight { right: right.to_owned(), queues: queues.to_owned() }];
    wire::TokenCreate {
        name: name.to_owned(),
        rights,
        secret_hash: Sha256::digest(secret).to_vec().into(),
        valid_ms: 0,
    }
}

pub fn declared() -> wire::QueueOptions {
    wire::QueueOptions { groups: Some("declared".to_owned()), ..wire::QueueOptions::default() }
}

/// Creates the tokens `ops` and `mailer` on a broker that has none.
pub fn create_tokens(address: SocketAddr) {
    let _: wire::Done =
        Raw::hello(address).ask(Opcode::TokenCreate, &token("ops", OPS, "admin", ""), Opcode::Done);
    let _: wire::Done = connected(address, OPS).ask(
        Opcode::TokenCreate,
        &token("mailer", MAILER, "consume", "mails:mailer"),
        Opcode::Done,
    );
}

/// Creates a queue with declared groups, and a token for one group.
pub fn use_both_features(address: SocketAddr) {
    Raw::hello(address).create("orders", declared());
    create_tokens(address);
}

/// Checks that the settings of [`use_both_features`] are enforced.
pub fn check(address: SocketAddr) {
    for (secret, queue, error) in
        [(OPS, "orders", "group-not-declared"), (MAILER, "mails", "forbidden")]
    {
        let mut raw = connected(address, secret);
        raw.send(
            Opcode::Fetch,
            None,
            &wire::Fetch {
                queue: queue.to_owned(),
                group: "billing".to_owned(),
                ..wire::Fetch::default()
            },
        );
        raw.expect_error(error);
    }
    assert_eq!(connected(address, MAILER).consume("mails", "mailer", 1).group, "mailer");
}
