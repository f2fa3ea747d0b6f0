//! Server reflection, with which `grpcurl` and `buf curl` work without .proto files. It lists the
//! `c_active` service of each queue whose contract the caller may get.

mod files;
mod messages;
mod used_types;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use connectrpc::dispatcher::RequestStream;
use connectrpc::{CodecFormat, ConnectError, EncodedStream, ErrorCode as Status, RequestContext};
use futures_util::{StreamExt, stream};
use prost::Message;
use prost_reflect::{DescriptorPool, FileDescriptor};
use qwerq_broker::front_end::QueueNames;
use qwerq_contracts::rpc::Package;
use qwerq_proto::{ErrorCode, Opcode, excerpt, wire};
use tokio::time::timeout;

use crate::call::{Call, authenticate};
use crate::forward::forward;
use crate::{NAME, codec, descriptors, health, status};
use messages::{Answer, ExtensionNumbers, Failure, Files, Question, Service, Services};

/// The paths of the stream in the two versions of the standard.
pub(crate) const PATHS: [&str; 2] = [
    "grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

/// The path of the unary method with which a follower asks the leader. It cannot forward a stream.
pub(crate) const FORWARDED_PATH: &str = "qwerq.rpc.v1.Reflection/Ask";

/// The maximum size of a request, which only names a file or a symbol.
pub(crate) const REQUEST_BYTES_MAX: usize = 8 << 10;

/// A stream ends if its client asks nothing for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Answers each request of a stream.
pub(crate) fn answer_each(context: RequestContext, requests: RequestStream) -> EncodedStream {
    Box::pin(stream::unfold((context, requests), |(context, mut requests)| async move {
        let request = timeout(IDLE_TIMEOUT, requests.next()).await.ok()??;
        let reply = async { answer_anywhere(&context, request?).await }.await;
        Some((reply.map(Into::into), (context, requests)))
    }))
}

async fn answer_anywhere(context: &RequestContext, request: Bytes) -> Result<Bytes, ConnectError> {
    let call = Call::of(context);
    // The token may have been revoked since the stream began.
    authenticate(&call.endpoint, &call.peer, context.headers()).await.map_err(status::of)?;
    match forward(&call, context, FORWARDED_PATH, &request, CodecFormat::Proto).await? {
        Some(reply) => Ok(reply),
        None => answer(&call, request).await.map_err(status::of),
    }
}

/// Answers one request.
pub(crate) async fn answer(call: &Call, request: Bytes) -> Result<Bytes, wire::Error> {
    if request.len() > REQUEST_BYTES_MAX {
        return Err(codec::malformed("it is too long"));
    }
    let request = messages::Request::decode(request).map_err(codec::malformed)?;
    let answer = match &request.question {
        Some(Question::Services(_)) => Answer::Services(services(call).await),
        Some(Question::FileByName(path)) => {
            let pool = pool_for(call, Package::split(path, '/')).await?;
            with_imports(path, pool.and_then(|pool| pool.get_file_by_name(path)))
        }
        Some(Question::FileWithSymbol(symbol)) => {
            let pool = pool_for(call, Package::split(symbol, '.')).await?;
            with_imports(symbol, pool.and_then(|pool| file_with(&pool, symbol)))
        }
        Some(Question::ExtensionNumbers(name)) => {
            Answer::ExtensionNumbers(ExtensionNumbers { base_type_name: name.clone() })
        }
        Some(Question::FileWithExtension(_)) | None => with_imports("this extension", None),
    };
    let valid_host = request.host.clone();
    let reply =
        messages::Reply { valid_host, original_request: Some(request), answer: Some(answer) };
    Ok(reply.encode_to_vec().into())
}

async fn services(call: &Call) -> Services {
    let broker = &call.endpoint.broker;
    let mut services = vec![Service { name: health::SERVICE.to_owned() }];
    for queue in broker.queue_names(call.caller(), QueueNames::default()).await {
        if broker.contracts().get(&queue).is_some_and(|contract| contract.active().is_some()) {
            let package = Package::active(&queue);
            services.push(Service { name: format!("{package}.{}", files::SERVICE_NAME) });
        }
    }
    Services { services }
}

/// Returns the files in which to look for a name: those of the service whose package it begins with,
/// or else the shared ones. Returns `None` if that service has no contract.
async fn pool_for(
    call: &Call,
    package: Option<(Package, &str)>,
) -> Result<Option<DescriptorPool>, wire::Error> {
    let Some((package, _)) = package else { return Ok(Some(descriptors::SHARED.clone())) };
    let crate::Endpoint { broker, contracts, .. } = &*call.endpoint;
    let session = broker.session(Arc::clone(call.caller()), NAME);
    let typed = match &package.contract {
        Some(it) => contracts.declared(&session, Opcode::SchemaGet, &package.queue, it).await?,
        None => contracts.active(&session, Opcode::SchemaGet, &package.queue).await?,
    };
    let Some(typed) = typed else { return Ok(None) };

    let _memory = broker.budget().try_take_for_contract(files::memory(&typed.types)).await?;
    let built = tokio::task::spawn_blocking(move || files::of(&package, &typed.types)).await;
    let failed =
        |why: String| ErrorCode::Internal.with(format!("cannot describe the service: {why}"));
    built.map_err(|error| failed(error.to_string()))?.map(Some).map_err(failed)
}

/// Finds the file that declares a symbol, or the type or service that it is a member of.
fn file_with(pool: &DescriptorPool, symbol: &str) -> Option<FileDescriptor> {
    let declaring = |name: &str| {
        let message = pool.get_message_by_name(name).map(|it| it.parent_file());
        message
            .or_else(|| pool.get_service_by_name(name).map(|it| it.parent_file()))
            .or_else(|| pool.get_enum_by_name(name).map(|it| it.parent_file()))
            .or_else(|| pool.get_extension_by_name(name).map(|it| it.parent_file()))
    };
    declaring(symbol).or_else(|| declaring(symbol.rsplit_once('.')?.0))
}

/// Returns a file followed by all that it imports, or says that `name` was not found.
fn with_imports(name: &str, file: Option<FileDescriptor>) -> Answer {
    let Some(file) = file else {
        let message = format!("{} was not found", excerpt(name));
        return Answer::Failure(Failure { status: Status::NotFound.grpc_code(), message });
    };
    let files = files::closure(vec![file]).into_iter().map(|file| file.encode_to_vec());
    Answer::Files(Files { files: files.collect() })
}
