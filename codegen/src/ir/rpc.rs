//! Recognizes contracts created by `schema register --service` from their queue names and types,
//! since contracts do not record this. A false match is harmless: it only adds a shortcut to an
//! existing member.

use heck::ToSnakeCase;
use prost::Message;
use prost_types::ServiceDescriptorProto;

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

impl Rpc {
    /// Finds the RPC that matches the contract's request type, reply type and queue name suffix.
    pub(crate) fn of(contract: &ContractSource) -> Option<Rpc> {
        let reply = contract.reply_type.as_ref()?;
        let (group, method) = contract.queue.rsplit_once('.')?;
        let set = ServiceFiles::decode(contract.descriptor_set.clone()).ok()?;
        let same = |type_name: &str, full_name: &str| {
            type_name.trim_start_matches('.') == full_name.trim_start_matches('.')
        };
        let mut methods =
            set.file.iter().flat_map(|file| &file.service).flat_map(|service| &service.method);
        let known = methods.any(|rpc| {
            rpc.name().to_snake_case() == method
                && same(rpc.input_type(), &contract.message_type)
                && same(rpc.output_type(), reply)
                && !rpc.client_streaming()
                && !rpc.server_streaming()
        });
        known.then(|| Rpc { group: group.to_owned(), method: method.to_owned() })
    }
}
