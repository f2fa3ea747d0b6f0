//! The part of a definition's change that runs on its connection: compiling its contracts, and
//! judging the cases that the shard hands over. Both run on a blocking thread.
//!
//! Later requests of the connection wait meanwhile. `shard/change.rs` has the other side.

use std::sync::Arc;

use bytes::Bytes;
use qwerq_contracts::{Answer, CheckedFiles, Contract, SchemaError, StoredFiles, descriptor_set};
use qwerq_definition::rule::Protected;
use qwerq_proto::mask::Reveal;
use qwerq_proto::{ErrorCode, excerpt, wire};
use tokio::sync::oneshot;

use super::{Phase, Shared};
use crate::change::review::Case;
use crate::change::version::{NewContract, Sources};
use crate::session::Requester;
use crate::shard::{ChangeRequest, Command, Review, Survey};

/// Longest path of a source file of a contract, in bytes. The broker stores it.
const PATH_BYTES_MAX: usize = 4_096;

/// Handles SCHEMA_REGISTER.
pub(super) async fn register(
    shared: &Shared,
    requester: Requester,
    mut register: wire::SchemaRegister,
) -> Result<(), wire::Error> {
    let protected = Protected::of_request(&register.compatibility_for)?;
    let set = std::mem::take(&mut register.descriptor_set);
    let sources = Sources::new(std::mem::take(&mut register.sources));
    let types = [&register.message_type, &register.reply_type, &register.result_type];
    let contract = compile(shared, set, sources, types, Arc::default()).await?;
    run(
        shared,
        requester,
        ChangeRequest::Register(register, contract, protected),
        Reveal::IfPermitted,
    )
    .await
}

/// Handles DEFINE.
pub(super) async fn define(
    shared: &Shared,
    requester: Requester,
    mut define: wire::Define,
) -> Result<(), wire::Error> {
    let files = std::mem::take(&mut define.files);
    let files: Vec<_> =
        files.into_iter().map(|it| (it.descriptor_set, Sources::new(it.sources))).collect();
    let checked = check_together(shared, files.iter().map(|(set, _)| set.clone()).collect()).await;
    let checked = Arc::new(checked.unwrap_or_default());
    let mut contracts: Vec<Option<NewContract>> = Vec::new();
    for (index, edit) in define.queues.iter().enumerate() {
        let Some(named) = &edit.contract else {
            contracts.push(None);
            continue;
        };
        // Queues that share a dead letter queue share its contract.
        if index > 0 && define.queues[index - 1].contract == edit.contract {
            contracts.push(contracts[index - 1].clone());
            continue;
        }
        let Some((set, sources)) = files.get(named.files as usize).cloned() else {
            return Err(ErrorCode::InvalidArgument
                .with(format!("the request has no files with the index {}", named.files)));
        };
        let types = [&named.message_type, &named.reply_type, &named.result_type];
        let compiled = compile(shared, set, sources, types, Arc::clone(&checked)).await;
        contracts
            .push(Some(compiled.map_err(|error| error.detail("queue", excerpt(&edit.queue)))?));
    }
    run(shared, requester, ChangeRequest::Define(define, contracts), Reveal::IfPermitted).await
}

/// Sends a request to the shard, and judges its cases until the shard has answered it. That takes
/// another round if the queue's options or contract change meanwhile.
pub(super) async fn run(
    shared: &Shared,
    requester: Requester,
    request: ChangeRequest,
    reveal: Reveal,
) -> Result<(), wire::Error> {
    let request = Arc::new(request);
    let is_define = matches!(*request, ChangeRequest::Define(..));
    let mut cases = Vec::new();
    loop {
        let (connection, handed) = oneshot::channel();
        let review =
            Review { requester: Some(requester), is_define, cases, connection: Some(connection) };
        shared.send(Command::Change(requester, Arc::clone(&request), Box::new(review)));
        // The shard has replied to the client, or has stopped.
        let Ok(mut open) = handed.await else { return Ok(()) };
        add_required_fields(&request, &mut open);

        let needs_survey;
        (cases, needs_survey) = blocking(move || {
            let mut needs_survey = false;
            for case in &mut open {
                case.validate();
                needs_survey |= case.plan_survey();
            }
            Ok((open, needs_survey))
        })
        .await?;
        if needs_survey {
            let (survey, surveyed) = Survey::of(requester, reveal, cases);
            shared.send(Command::Survey(survey));
            let Ok(surveyed) = surveyed.await else { return Ok(()) };
            cases = surveyed;
        }

        let recent = Arc::clone(&shared.recent_files);
        cases = blocking(move || {
            for case in &mut cases {
                if let Some(active) = case.usage.own.files.get(&case.change.before.version()) {
                    recent.keep(&descriptor_set(active), &StoredFiles::link(active)?);
                }
                case.judge()?;
            }
            Ok(cases)
        })
        .await?;
    }
}

fn add_required_fields(request: &ChangeRequest, cases: &mut [Case]) {
    let ChangeRequest::Define(define, _) = request else { return };
    for (case, edit) in cases.iter_mut().zip(&define.queues) {
        let fields = edit.contract.iter().flat_map(|contract| &contract.required_fields);
        case.usage.required_fields =
            fields.map(|field| (field.name.clone(), field.value.clone())).collect();
    }
}

/// Checks the files that several descriptor sets share once for all. Returns `None` if each set
/// must be checked alone.
async fn check_together(shared: &Shared, sets: Vec<Bytes>) -> Option<CheckedFiles> {
    if sets.len() < 2 {
        return None;
    }
    let union = blocking(move || Ok(CheckedFiles::union(&sets))).await.ok()??;
    let memory = shared.recent_files.memory_for(&union);
    let _permit = shared.budget.try_take_for_contract(memory).await.ok()?;
    blocking(move || Ok(CheckedFiles::of(&union))).await.ok()
}

/// Compiles a contract from the full names of its message, reply and result types.
async fn compile(
    shared: &Shared,
    set: Bytes,
    sources: Arc<Sources>,
    types: [&String; 3],
    checked: Arc<CheckedFiles>,
) -> Result<NewContract, wire::Error> {
    let [message, reply, result] = types.map(String::clone);
    if let Some(long) = sources.files.iter().find(|source| source.path.len() > PATH_BYTES_MAX) {
        return Err(ErrorCode::InvalidArgument.with(format!(
            "the path `{}` has {} bytes; shorten it to at most {PATH_BYTES_MAX}",
            excerpt(&long.path),
            long.path.len()
        )));
    }
    if !reply.is_empty() && !result.is_empty() {
        return Err(ErrorCode::InvalidArgument.with(
            "a contract has a reply type or a result type, not both; use a reply for calls, and a \
             result for stored messages",
        ));
    }

    let memory = shared.recent_files.memory_for(&set);
    let _permit = match shared.lifecycle.phase() {
        // A refusal would make `serve --apply` fail, and a full broker could then never restart.
        Phase::Starting => shared.budget.take_for_contract(memory).await,
        _ => shared.budget.try_take_for_contract(memory).await?,
    };
    let recent = Arc::clone(&shared.recent_files);
    blocking(move || {
        let files = checked.link(&set)?;
        recent.keep(&set, &files);
        let contract = Contract::compile(&set, &message, Answer::of(&reply, &result))?;
        // Otherwise the shard would compute them.
        sources.hashes();
        Ok(NewContract { contract: Arc::new(contract), sources })
    })
    .await
}

/// Compiles or compares contracts on a blocking thread.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SchemaError> + Send + 'static,
) -> Result<T, wire::Error> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done.map_err(|error| error.code().with(error.to_string())),
        Err(panic) => {
            tracing::error!(%panic, "the compiler panicked on a contract");
            Err(ErrorCode::SchemaInvalid.with("the contract cannot be compiled or compared"))
        }
    }
}
