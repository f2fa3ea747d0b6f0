//! Recognizes contracts created by `schema register --service` from their queue names and types,
//! since contracts do not record this. A false match is harmless: it only adds a shortcut to an
//! existing member.

use std::collections::HashMap;

use heck::ToSnakeCase;
use prost::Message;
use prost_types::{MethodDescriptorProto, ServiceDescriptorProto};

use crate::contract::ContractSource;

/// A FileDescriptorSet that decodes only the services.
#[derive(Clone, PartialEq, Message)]
struct ServiceFiles {
    #[prost(message, repeated, tag = "1")]
    file: Vec<ServiceFile>,
}

#[derive(Clone, PartialEq, Message)]
struct ServiceFile {
    #[prost(message, repeated, tag = "6")]
    service: Vec<ServiceDescriptorProto>,
}

/// One rpc of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Rpc {
    /// The queue's name before its last dot, which all rpcs of the service have: `pricing`.
    pub(crate) group: String,
    /// The rest, in snake case: `get_quote`.
    pub(crate) method: String,
}

/// The unary methods of each descriptor set, by the address of its bytes. The rpcs of a service share
/// one set, which is decoded only once.
#[derive(Default)]
pub(super) struct Methods(HashMap<*const [u8], Vec<MethodDescriptorProto>>);

impl Methods {
    /// Finds the RPC that matches the contract's request type, reply type and queue name suffix.
    pub(super) fn find(&mut self, contract: &ContractSource) -> Option<Rpc> {
        let reply = contract.reply_type.as_ref()?;
        let (group, method) = contract.queue.rsplit_once('.')?;
        let set: &[u8] = &contract.descriptor_set;
        let methods = self.0.entry(std::ptr::from_ref(set)).or_insert_with(|| unary_methods(set));

        let same = |type_name: &str, full_name: &str| {
            type_name.trim_start_matches('.') == full_name.trim_start_matches('.')
        };
        let known = methods.iter().any(|rpc| {
            same(rpc.input_type(), &contract.message_type)
                && same(rpc.output_type(), reply)
                && rpc.name().to_snake_case() == method
        });
        known.then(|| Rpc { group: group.to_owned(), method: method.to_owned() })
    }
}

fn unary_methods(descriptor_set: &[u8]) -> Vec<MethodDescriptorProto> {
    let mut methods = Vec::new();
    for file in ServiceFiles::decode(descriptor_set).unwrap_or_default().file {
        for service in file.service {
            methods.extend(service.method);
        }
    }
    methods.retain(|rpc| !rpc.client_streaming() && !rpc.server_streaming());
    methods
}
