//! A case as it is written down. Only the broker's steps are read here; the client's belong to the
//! runners.

use serde::Deserialize;
use serde_json::{Map, Value};

/// One case.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Case {
    /// The rule, in a sentence.
    #[serde(rename = "about")]
    _about: String,
    pub(crate) broker: Vec<Value>,
    #[serde(rename = "client")]
    _client: Vec<Value>,
}

/// A step of the broker. README.md says what each does.
#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
pub(crate) enum Step {
    Accept {
        accept: Accept,
    },
    Expect(Expect),
    Answer {
        answer: String,
        to: Option<String>,
        #[serde(default)]
        with: Map<String, Value>,
    },
    Send {
        send: String,
        #[serde(default)]
        with: Map<String, Value>,
    },
    Deliver {
        deliver: Vec<Map<String, Value>>,
        to: Option<String>,
    },
    Settles {
        settles: Map<String, Value>,
    },
    Unordered {
        unordered: Vec<Expect>,
    },
    Drop {
        #[serde(rename = "drop")]
        _drop: Empty,
    },
    Gone {
        #[serde(rename = "gone")]
        _gone: Empty,
    },
    Leaves {
        #[serde(rename = "leaves")]
        _leaves: Empty,
    },
    Ignore {
        #[serde(rename = "ignore")]
        _ignore: Empty,
    },
    Quiet {
        quiet_for_ms: u64,
    },
    Offline {
        offline: Offline,
    },
    Publishes {
        publishes: Vec<Value>,
        #[serde(default)]
        refuse: Map<String, Value>,
    },
    Tell {
        tell: String,
    },
    Told {
        told: String,
    },
    Unblock {
        unblock: String,
    },
}

/// Takes a connection and answers its HELLO.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Accept {
    /// What HELLO must say.
    #[serde(default)]
    pub(crate) hello: Map<String, Value>,
    /// What HELLO_ACK says beside its defaults.
    #[serde(default)]
    pub(crate) ack: Map<String, Value>,
    /// An ERROR instead of HELLO_ACK; the connection closes after it.
    pub(crate) refuse: Option<Map<String, Value>>,
}

/// How long nobody listens on the port.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Offline {
    ForMs(u64),
    /// Until the client's side tells this word.
    Until(String),
}

/// A frame that the client must send next.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Expect {
    pub(crate) expect: String,
    #[serde(default)]
    pub(crate) with: Map<String, Value>,
    #[serde(rename = "as")]
    pub(crate) name: Option<String>,
}

/// `{}`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Empty {}
