//! The language-neutral client model: one member per queue, plus the services and routers whose
//! RPCs are queues.
//!
//! Names are in snake case; `lower/` cases them and decides how they are written.

use std::collections::BTreeMap;

use super::QueueContract;
use super::routers::{self, Router};
use crate::{
    contract::UNKNOWN_FINGERPRINT,
    diagnostic::Diagnostics,
    groups::QueueGroups,
    ir::naming::{self, Names},
    members,
    settings::Settings,
};

/// The contents of the generated clients file.
pub(crate) struct ClientModel<'s> {
    /// In the order of the contracts.
    pub(crate) members: Vec<Member<'s>>,
    /// Sorted by name.
    pub(crate) services: Vec<Service<'s>>,
    /// Sorted by name.
    pub(crate) routers: Vec<Router<'s>>,
    /// The constants of declared groups.
    pub(crate) groups: Vec<QueueGroups<'s>>,
}

/// A queue's member.
pub(crate) struct Member<'s> {
    pub(crate) contract: &'s QueueContract,
    /// The snake case name, which is unique even when underscores are ignored.
    pub(crate) words: String,
}

/// A service whose rpcs are queues.
pub(crate) struct Service<'s> {
    pub(crate) name: &'s str,
    pub(crate) words: String,
    pub(crate) rpcs: Vec<ServiceRpc<'s>>,
}

/// Names that a language's client reserves for its own use.
#[derive(Clone, Copy)]
pub(crate) struct Reserved {
    /// Members that it has already, in snake case.
    pub(crate) members: &'static [&'static str],
    /// Prefixes that form additional member names from a service name.
    pub(crate) prefixes: &'static [&'static str],
    /// The prefix and suffix of each further name that a queue's name occupies.
    pub(crate) affixes: &'static [(&'static str, &'static str)],
}

/// One of its rpcs.
pub(crate) struct ServiceRpc<'s> {
    pub(crate) method: &'s str,
    /// Its queue's place among the members.
    pub(crate) member: usize,
    /// Full name of the reply's type.
    pub(crate) reply_type: &'s str,
}

impl<'s> ClientModel<'s> {
    /// Builds the model, preserving the names of existing members, services and routers.
    pub(crate) fn new(
        contracts: &'s [QueueContract],
        reserved: Reserved,
        settings: &'s Settings,
        diagnostics: &mut Diagnostics,
    ) -> ClientModel<'s> {
        let queues: Vec<&str> = contracts.iter().map(|contract| contract.queue.as_str()).collect();
        let mut names = Names::new(reserved.members).with_affixes(reserved.affixes);
        let mut words = names.keep(&queues, &settings.known, reserved.members);
        let mut rpcs: BTreeMap<&str, Vec<ServiceRpc>> = BTreeMap::new();
        for (place, contract) in contracts.iter().enumerate() {
            if let (Some(rpc), Some(reply_type)) = (&contract.rpc, &contract.reply_type) {
                rpcs.entry(&rpc.group).or_default().push(ServiceRpc {
                    method: &rpc.method,
                    member: place,
                    reply_type,
                });
            }
        }

        let is_old =
            |rpcs: &[ServiceRpc]| rpcs.iter().any(|rpc| words.contains_key(queues[rpc.member]));
        let (old, new): (Vec<_>, Vec<_>) = rpcs.into_iter().partition(|(_, rpcs)| is_old(rpcs));
        let mut services = with_free_names(old, reserved, &mut names);
        let mut routers = routers::find(contracts, settings, diagnostics);
        let (old_routers, new_routers): (Vec<_>, Vec<_>) = routers.iter_mut().partition(|router| {
            router.jobs.iter().any(|job| words.contains_key(queues[job.member]))
        });
        for router in old_routers {
            router.claim_name(&mut names, diagnostics);
        }

        names.name(&queues, &mut words);
        services.extend(with_free_names(new, reserved, &mut names));
        for router in new_routers {
            router.claim_name(&mut names, diagnostics);
        }
        services.sort_by_key(|service| service.name);
        names.warn(&words, diagnostics);
        let members = contracts
            .iter()
            .map(|contract| Member { contract, words: words[contract.queue.as_str()].clone() })
            .collect();
        ClientModel { members, services, routers, groups: Vec::new() }
    }

    /// Returns the member names to record for the next run.
    pub(crate) fn names(&self, reserved: Reserved) -> Vec<members::Member> {
        let queues: Vec<&str> =
            self.members.iter().map(|member| member.contract.queue.as_str()).collect();
        let default_names = naming::default_names(&queues, reserved.members, reserved.affixes);
        let one = |member: &Member<'_>| members::Member {
            queue: member.contract.queue.clone(),
            name: member.words.clone(),
            is_plain: default_names[member.contract.queue.as_str()] == member.words,
        };
        self.members.iter().map(one).collect()
    }
}

/// A service whose name is taken is left out: its queues are members all the same.
fn with_free_names<'s>(
    services: Vec<(&'s str, Vec<ServiceRpc<'s>>)>,
    reserved: Reserved,
    names: &mut Names,
) -> Vec<Service<'s>> {
    let mut service = |(name, rpcs): (&'s str, Vec<ServiceRpc<'s>>)| {
        let words = naming::words(name);
        let all: Vec<String> = reserved
            .prefixes
            .iter()
            .map(|prefix| format!("{prefix}{words}"))
            .chain([words.clone()])
            .collect();
        let is_free = all.iter().all(|name| names.is_free(name));
        if is_free {
            for member in &all {
                names.take(member, || format!("service {name} is `{member}` already"));
            }
        }
        is_free.then_some(Service { name, words, rpcs })
    };
    services.into_iter().filter_map(&mut service).collect()
}

/// One line: every queue and its version.
pub(crate) fn summary(contracts: &[QueueContract]) -> String {
    if contracts.is_empty() {
        return "none".to_owned();
    }
    let one = |contract: &QueueContract| match contract.version {
        0 => contract.queue.clone(),
        version => format!("{} v{version}", contract.queue),
    };
    contracts.iter().map(one).collect::<Vec<_>>().join(", ")
}

impl QueueContract {
    /// Returns the comment of the queue's rpc, or an empty string. It may have several lines, and
    /// must be escaped for the target language.
    pub(crate) fn rpc_comment(&self) -> &str {
        self.rpc.as_ref().map_or("", |rpc| &rpc.comment)
    }

    /// Returns `summary`, preceded by the [rpc's comment](Self::rpc_comment) if there is one.
    pub(crate) fn documented(&self, summary: &str) -> String {
        match self.rpc_comment() {
            "" => summary.to_owned(),
            comment => format!("{comment}\n\n{summary}"),
        }
    }

    /// Whether calls are answered with `google.protobuf.Empty`.
    pub(crate) fn has_empty_reply(&self) -> bool {
        self.reply_type.as_deref() == Some("google.protobuf.Empty")
    }

    /// The fingerprint, if a broker or `gen` has computed it.
    pub(crate) fn known_fingerprint(&self) -> Option<&[u8; 32]> {
        Some(&self.fingerprint).filter(|fingerprint| **fingerprint != UNKNOWN_FINGERPRINT)
    }

    /// Whether its publishers must tell the broker about secret fields. Calls are not stored.
    pub(crate) fn publishes_secrets(&self) -> bool {
        self.description.has_secrets && self.reply_type.is_none()
    }

    /// Returns the fingerprint in hexadecimal, if known.
    pub(crate) fn fingerprint_hex(&self) -> Option<String> {
        self.known_fingerprint().map(hex::encode)
    }
}
