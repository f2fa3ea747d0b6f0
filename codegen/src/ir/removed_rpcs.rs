//! Recognizes the queues whose rpc was removed from its service, or renamed.
//!
//! A broker keeps such a queue with its last contract, and does not record services. But each
//! contract includes the file of its service, and registering a service refreshes that file for all
//! remaining rpcs. So the queues that share a prefix show which rpcs are left.

use std::collections::{BTreeMap, BTreeSet};

use heck::ToSnakeCase;

use super::rpc::unary_methods;

/// The active contract of a queue.
#[derive(Debug, Clone, Copy)]
pub struct Registered<'a> {
    /// The queue's name.
    pub queue: &'a str,
    /// Full name of the message type.
    pub message_type: &'a str,
    /// A `google.protobuf.FileDescriptorSet`.
    pub descriptor_set: &'a [u8],
    /// When the version was first registered, in milliseconds since 1970.
    pub registered_at_ms: u64,
}

/// A queue's service, as the queue's own contract has it.
struct Service {
    /// The full name. Several services can have the same rpc.
    names: BTreeSet<String>,
    /// The queues of its rpcs.
    queues: BTreeSet<String>,
    registered_at_ms: u64,
}

/// Returns the queues among `contracts` whose rpc is gone.
#[must_use]
pub fn find(contracts: &[Registered<'_>]) -> BTreeSet<String> {
    let mut services = BTreeMap::new();
    for contract in contracts {
        services.extend(service_of(contract).map(|service| (contract.queue, service)));
    }

    // An rpc is gone if one that was registered with it no longer lists it.
    let mut removed = BTreeSet::new();
    for (queue, service) in &services {
        let mut siblings = service.queues.iter().filter_map(|it| services.get(it.as_str()));
        if siblings.any(|sibling| !sibling.queues.contains(*queue)) {
            removed.insert((*queue).to_owned());
        }
    }

    // If all rpcs were replaced at once, the later set is the current one.
    services.retain(|queue, _| !removed.contains(*queue));
    let latest = |service: &Service| {
        let rpcs = service.queues.iter().filter_map(|queue| services.get(queue.as_str()));
        rpcs.map(|rpc| rpc.registered_at_ms).max()
    };
    for (queue, service) in &services {
        let is_successor = |(other_queue, other): (&&str, &Service)| {
            prefix(other_queue) == prefix(queue)
                && other.names == service.names
                && other.queues.is_disjoint(&service.queues)
                && latest(other) > latest(service)
        };
        if services.iter().any(is_successor) {
            removed.insert((*queue).to_owned());
        }
    }
    removed
}

/// Returns the full names of the services in a descriptor set that have a unary rpc.
#[must_use]
pub fn services(descriptor_set: &[u8]) -> BTreeSet<String> {
    unary_methods(descriptor_set).into_iter().map(|method| method.full_service).collect()
}

/// Returns the full names of the services that have a queue's rpc, according to its own contract.
#[must_use]
pub fn services_of(contract: &Registered<'_>) -> BTreeSet<String> {
    service_of(contract).map(|service| service.names).unwrap_or_default()
}

fn prefix(queue: &str) -> Option<&str> {
    queue.rsplit_once('.').map(|(prefix, _)| prefix)
}

fn service_of(contract: &Registered<'_>) -> Option<Service> {
    let (prefix, name) = contract.queue.rsplit_once('.')?;
    let methods = unary_methods(contract.descriptor_set);

    let mut names = BTreeSet::new();
    for method in &methods {
        let request = method.descriptor.input_type().trim_start_matches('.');
        if request == contract.message_type && method.descriptor.name().to_snake_case() == name {
            names.insert(method.full_service.clone());
        }
    }
    if names.is_empty() {
        return None;
    }

    let rpcs = methods.iter().filter(|method| names.contains(&method.full_service));
    let queues = rpcs.map(|rpc| format!("{prefix}.{}", rpc.descriptor.name().to_snake_case()));
    let queues = queues.collect();
    Some(Service { names, queues, registered_at_ms: contract.registered_at_ms })
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_types::{
        FileDescriptorProto, FileDescriptorSet, MethodDescriptorProto, ServiceDescriptorProto,
    };

    use super::*;

    /// Applies each `SERVICE:RPCS` in turn, where each letter is an rpc, and returns the removed
    /// rpcs.
    fn removed_after(history: &str) -> String {
        let mut broker: BTreeMap<String, (Vec<u8>, u64)> = BTreeMap::new();
        for (time, step) in (0..).zip(history.split(' ')) {
            let (name, rpcs) = step.split_once(':').unwrap();
            let method = |rpc: char| MethodDescriptorProto {
                name: Some(rpc.to_string()),
                input_type: Some(".M".to_owned()),
                ..MethodDescriptorProto::default()
            };
            let service = ServiceDescriptorProto {
                name: Some(name.to_owned()),
                method: rpcs.chars().map(method).collect(),
                options: None,
            };
            let file = FileDescriptorProto { service: vec![service], ..Default::default() };
            let set = FileDescriptorSet { file: vec![file] }.encode_to_vec();
            for rpc in rpcs.chars() {
                broker.entry(format!("p.{rpc}")).or_insert((Vec::new(), time)).0.clone_from(&set);
            }
        }

        let contracts = broker.iter().map(|(queue, (set, time))| Registered {
            queue,
            message_type: "M",
            descriptor_set: set,
            registered_at_ms: *time,
        });
        find(&contracts.collect::<Vec<_>>()).into_iter().collect::<String>().replace("p.", "")
    }

    #[test]
    fn an_rpc_is_removed_if_the_latest_service_lacks_it() {
        for (history, removed) in [
            ("S:a S:ab S:abc", ""),
            ("S:ab S:b", "a"),
            ("S:ab S:b S:bc", "a"),
            ("S:ab S:bc S:c", "ab"),
            ("S:ab S:b S:ab", ""),
            ("S:a S:ab S:a", "b"),
            ("S:ab S:bc S:ab", "c"),
            ("S:a S:b", "a"),
            ("S:ab S:cd S:d", "abc"),
            ("S:ab T:b", "a"),
            ("S:a T:b", ""),
        ] {
            assert_eq!(removed_after(history), removed, "{history}");
        }
    }
}
