//! Recognizes contracts created by `schema register --service` from their queue names and types,
//! since contracts do not record this. A false match is harmless: it only adds a shortcut to an
//! existing member.

use std::collections::HashMap;

use heck::ToSnakeCase;
use prost::Message;
use prost_types::{MethodDescriptorProto, ServiceDescriptorProto, SourceCodeInfo};

use super::comments;
use super::locations::{FILE_SERVICE, SERVICE_METHOD, index};
use crate::contract::ContractSource;

/// A FileDescriptorSet that decodes only the services.
#[derive(Clone, PartialEq, Message)]
struct ServiceFiles {
    #[prost(message, repeated, tag = "1")]
    file: Vec<ServiceFile>,
}

#[derive(Clone, PartialEq, Message)]
struct ServiceFile {
    #[prost(string, tag = "2")]
    package: String,
    #[prost(message, repeated, tag = "6")]
    service: Vec<ServiceDescriptorProto>,
    /// An encoded SourceCodeInfo, which is decoded only if the file has a service.
    #[prost(bytes = "vec", tag = "9")]
    source_code_info: Vec<u8>,
}

/// One rpc of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Rpc {
    /// The queue's name before its last dot, which all rpcs of the service have: `pricing`.
    pub(crate) group: String,
    /// The rest, in snake case: `get_quote`.
    pub(crate) method: String,
    /// The rpc's comment as [plain text](comments::text), or an empty string.
    pub(crate) comment: String,
}

/// A unary method of a descriptor set.
pub(super) struct Method {
    /// The name of its service, in snake case.
    service: String,
    pub(super) descriptor: MethodDescriptorProto,
    comment: String,
}

/// The unary methods of each descriptor set, by the address of its bytes. The rpcs of a service share
/// one set, which is decoded only once.
#[derive(Default)]
pub(super) struct Methods(HashMap<*const [u8], Vec<Method>>);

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
        let is_match = |rpc: &MethodDescriptorProto| {
            same(rpc.input_type(), &contract.message_type)
                && same(rpc.output_type(), reply)
                && rpc.name().to_snake_case() == method
        };
        let matches: Vec<&Method> = methods.iter().filter(|it| is_match(&it.descriptor)).collect();
        let documented = match matches.as_slice() {
            [] => return None,
            [only] => Some(only),
            // Services can have identical rpcs, such as `Ping`, with different comments.
            several => several.iter().find(|it| it.service == group),
        };

        let comment = documented.map(|it| it.comment.clone()).unwrap_or_default();
        Some(Rpc { group: group.to_owned(), method: method.to_owned(), comment })
    }
}

fn unary_methods(descriptor_set: &[u8]) -> Vec<Method> {
    let mut methods = Vec::new();
    for file in ServiceFiles::decode(descriptor_set).unwrap_or_default().file {
        if file.service.is_empty() {
            continue;
        }

        let mut comments = method_comments(&file.source_code_info);
        for (service_at, service) in file.service.into_iter().enumerate() {
            let name = service.name().to_snake_case();
            for (at, descriptor) in service.method.into_iter().enumerate() {
                let comment = comments.remove(&(index(service_at), index(at))).unwrap_or_default();
                methods.push(Method { service: name.clone(), descriptor, comment });
            }
        }
    }
    methods.retain(|it| !it.descriptor.client_streaming() && !it.descriptor.server_streaming());
    methods
}

/// Returns the comments of a file's methods, by the indices of the service and the method.
fn method_comments(source_code_info: &[u8]) -> HashMap<(i32, i32), String> {
    let mut source = SourceCodeInfo::decode(source_code_info).unwrap_or_default();
    comments::clean(Some(&mut source));

    let mut found = HashMap::new();
    for location in &source.location {
        if let [FILE_SERVICE, service, SERVICE_METHOD, method] = location.path[..] {
            found.insert((service, method), comments::text(location));
        }
    }
    found
}
