//! /api/v1/schemas: contracts, their versions, and what a new one would break.

use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use qwerq_broker::front_end::LocalSession;
use qwerq_broker::token::Right;
use qwerq_contracts::compatibility::{Version, compare, is_break};
use qwerq_contracts::compile_memory;
use qwerq_contracts::{Answer, bundled, proto_text};
use qwerq_json::{
    Schema, SchemaChange, SchemaClient, SchemaDiff, SchemaVersion, TextChange, Verdict,
};
use qwerq_proto::{ErrorCode, Opcode, op, wire};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use super::candidate::{Candidate, CandidateQuery, ProposedContract, ServiceCandidate};
use crate::HttpState;
use crate::extract::{JsonBody, NoBody, Nothing, Path, Query, Session};
use crate::problem::Problem;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new()
        .routes(routes!(list, register_service))
        .routes(routes!(history, register, delete))
        .routes(routes!(check))
        .routes(routes!(version))
        .routes(routes!(activate))
        .routes(routes!(retire))
        .routes(routes!(diff))
        .routes(routes!(clients))
}

/// Versions of contracts.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Versions {
    versions: Vec<SchemaVersion>,
}

/// List contracts
#[utoipa::path(
    get, path = "/api/v1/schemas", tag = "schemas",
    responses((status = 200, description = "The active version of every contract, by queue", body = Versions))
)]
pub(crate) async fn list(Session(session): Session) -> Result<Json<Versions>, Problem> {
    let listed = session.ask(op::SchemaList, &wire::SchemaList::default()).await?;
    Ok(Json(Versions { versions: listed.versions.into_iter().map(SchemaVersion::from).collect() }))
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct HistoryQuery {
    /// Also count the stored messages of each version. This needs the `look` permission, and takes
    /// a few seconds for a large backlog.
    #[serde(default)]
    stored: bool,
}

/// List the versions of a contract
#[utoipa::path(
    get, path = "/api/v1/schemas/{queue}", tag = "schemas", params(("queue" = String, Path, description = "The queue"), HistoryQuery),
    responses((status = 200, description = "Every version, by number", body = Versions))
)]
pub(crate) async fn history(
    Session(session): Session,
    Path(queue): Path<String>,
    Query(query): Query<HistoryQuery>,
) -> Result<Json<Versions>, Problem> {
    let of = wire::SchemaList { all_versions: true, queue: queue.clone() };
    let listed = session.ask(op::SchemaList, &of).await?;
    if listed.versions.is_empty() {
        let error = ErrorCode::SchemaNotFound
            .with(format!("queue `{queue}` has no contract"))
            .detail("queue", &queue);
        return Err(error.into());
    }

    let mut counts = None;
    if query.stored {
        counts = Some(session.ask(op::SchemaCounts, &wire::QueueName { name: queue }).await?);
    }
    let convert = |version| SchemaVersion::with_counts(version, counts.as_ref());
    Ok(Json(Versions { versions: listed.versions.into_iter().map(convert).collect() }))
}

/// A version that was registered.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Registered {
    #[serde(flatten)]
    version: SchemaVersion,
    /// Whether this content was already registered, in which case no new version was created.
    existed: bool,
    /// The breaking changes and warnings that the broker found.
    verdict: Verdict,
}

impl From<wire::SchemaResponse> for Registered {
    fn from(response: wire::SchemaResponse) -> Registered {
        Registered {
            version: response.version.clone().unwrap_or_default().into(),
            existed: response.existed,
            verdict: response.into(),
        }
    }
}

/// Register a contract
///
/// Takes .proto source files or a descriptor set. It creates the queue if necessary.
#[utoipa::path(
    post, path = "/api/v1/schemas/{queue}", tag = "schemas",
    params(("queue" = String, Path, description = "The queue"), CandidateQuery),
    request_body(content(
        (Candidate = "application/json"),
        (Vec<u8> = "application/x-protobuf"),
        (Vec<u8> = "application/octet-stream"),
    )),
    responses((status = 200, description = "The version, which is active now", body = Registered))
)]
pub(crate) async fn register(
    Session(session): Session,
    ProposedContract(register): ProposedContract,
) -> Result<Json<Registered>, Problem> {
    let registered = session.ask(op::SchemaRegister, &register).await?;
    Ok(Json(registered.into()))
}

/// Contracts that were registered together.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ServiceRegistered {
    /// One entry per rpc, sorted by queue name.
    contracts: Vec<Registered>,
    /// Warnings about streaming rpcs, which get no contract.
    warnings: Vec<String>,
}

/// Register a service
///
/// Each unary rpc becomes the contract of a queue that accepts calls. The service is registered
/// completely or not at all: the broker checks every rpc before it registers the first one.
#[utoipa::path(
    post, path = "/api/v1/schemas", tag = "schemas", request_body = ServiceCandidate,
    responses((status = 200, description = "The versions, which are active now", body = ServiceRegistered))
)]
pub(crate) async fn register_service(
    State(state): State<HttpState>,
    Session(session): Session,
    JsonBody(candidate): JsonBody<ServiceCandidate>,
) -> Result<Json<ServiceRegistered>, Problem> {
    // The queues are not known until the service is compiled. So before running the compiler,
    // require the permission on at least one queue.
    if !session.caller().principal.may_somewhere(Right::Contract) {
        session.demand(Opcode::SchemaRegister, Right::Contract, "")?;
    }

    let (registrations, warnings) = candidate.registrations(&state).await?;
    for register in registrations.clone() {
        session.demand(Opcode::SchemaRegister, Right::Contract, &register.queue)?;
        let dry_run = wire::SchemaRegister { dry_run: true, ..register.clone() };
        let checked = session.ask(op::SchemaRegister, &dry_run).await?;
        if checked.refused && !register.force {
            return Err(refused(&register.queue, &checked));
        }
    }

    let mut contracts = Vec::new();
    for register in registrations {
        let registered = session.ask(op::SchemaRegister, &register).await?;
        contracts.push(Registered::from(registered));
    }
    Ok(Json(ServiceRegistered { contracts, warnings }))
}

/// Returns the error for a service with an incompatible rpc.
fn refused(queue: &str, checked: &wire::SchemaResponse) -> Problem {
    let breaks = checked.findings.iter().filter(|finding| is_break(finding));
    let breaks = breaks.map(|finding| (&finding.rule, &finding.path));
    let harms = checked.harms.iter().map(|harm| (&harm.rule, &harm.path));
    let causes: Vec<String> =
        breaks.chain(harms).map(|(rule, path)| format!("{rule} at {path}")).collect();
    let text = format!(
        "nothing is registered: the contract of `{queue}` would break {}: {}; POST \
         /api/v1/schemas/{queue}/check returns the details",
        Verdict::broken(&checked.findings, &checked.harms, &checked.compatibility),
        causes.join(", "),
    );
    Problem::new(ErrorCode::SchemaIncompatible, text).detail("queue", queue)
}

/// Check a contract
///
/// A dry run of the registration.
#[utoipa::path(
    post, path = "/api/v1/schemas/{queue}/check", tag = "schemas",
    params(("queue" = String, Path, description = "The queue"), CandidateQuery),
    request_body(content(
        (Candidate = "application/json"),
        (Vec<u8> = "application/x-protobuf"),
        (Vec<u8> = "application/octet-stream"),
    )),
    responses((status = 200, description = "The verdict", body = Verdict))
)]
pub(crate) async fn check(
    Session(session): Session,
    ProposedContract(register): ProposedContract,
) -> Result<Json<Verdict>, Problem> {
    let dry_run = wire::SchemaRegister { dry_run: true, force: false, ..register };
    let response = session.ask(op::SchemaRegister, &dry_run).await?;
    Ok(Json(response.into()))
}

/// Delete a contract with all its versions
#[utoipa::path(
    delete, path = "/api/v1/schemas/{queue}", tag = "schemas", params(("queue" = String, Path, description = "The queue")),
    responses((status = 204, description = "Deleted"))
)]
pub(crate) async fn delete(
    Session(session): Session,
    Path(queue): Path<String>,
) -> Result<StatusCode, Problem> {
    session.ask(op::SchemaDelete, &wire::QueueName { name: queue }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The format of the response.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct FormatQuery {
    /// `json` (the default), `proto` or `descriptor`.
    #[param(inline)]
    format: Format,
}

/// An output format for a contract.
#[derive(Debug, Default, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Format {
    /// The version's metadata, descriptors and sources.
    #[default]
    Json,
    /// .proto text.
    Proto,
    /// A FileDescriptorSet.
    Descriptor,
}

/// Get a version of a contract
///
/// Returns JSON, .proto text or the binary FileDescriptorSet. In .proto text, a comment with its
/// name precedes each of several files.
#[utoipa::path(
    get, path = "/api/v1/schemas/{queue}/versions/{version}", tag = "schemas",
    params(
        ("queue" = String, Path, description = "The queue"),
        ("version" = String, Path, description = "A number, or `active`"),
        FormatQuery,
    ),
    responses((status = 200, description = "The version", content(
        (Schema = "application/json"), (String = "text/plain"), (Vec<u8> = "application/x-protobuf"),
    )))
)]
pub(crate) async fn version(
    Session(session): Session,
    Path((queue, version)): Path<(String, String)>,
    Query(query): Query<FormatQuery>,
) -> Result<Response, Problem> {
    let schema = schema_of(&session, queue, number(&version)?).await?;
    match query.format {
        Format::Json => Ok(Json(Schema::new(
            schema.version.unwrap_or_default(),
            &schema.descriptor_set,
            schema.sources,
        ))
        .into_response()),
        Format::Proto => {
            let mut files = match schema.sources.is_empty() {
                false => schema.sources,
                true => proto_text::print(&schema.descriptor_set).map_err(|why| {
                    let text = format!(
                        "the contract was registered from descriptors, and they cannot be written \
                         as text: {why}; ask for format=descriptor"
                    );
                    Problem::new(ErrorCode::Unsupported, text)
                })?,
            };
            files.retain(bundled::is_shown);
            Ok(([(header::CONTENT_TYPE, "text/plain; charset=utf-8")], one_text(&files))
                .into_response())
        }
        Format::Descriptor => {
            Ok(([(header::CONTENT_TYPE, "application/x-protobuf")], schema.descriptor_set)
                .into_response())
        }
    }
}

fn one_text(files: &[wire::SourceFile]) -> String {
    match files {
        [file] => file.text.clone(),
        files => files
            .iter()
            .map(|file| format!("// {}\n{}\n\n", file.path, file.text.trim_end()))
            .collect(),
    }
}

async fn schema_of(
    session: &LocalSession,
    queue: String,
    version: u32,
) -> Result<wire::SchemaResponse, Problem> {
    let get = wire::SchemaGet { queue, version, ..wire::SchemaGet::default() };
    Ok(session.ask(op::SchemaGet, &get).await?)
}

/// Parses a version number. `active` becomes 0, as on the wire.
fn number(text: &str) -> Result<u32, Problem> {
    match (text, text.parse()) {
        ("active", _) => Ok(0),
        (_, Ok(number)) if number > 0 => Ok(number),
        _ => Err(Problem::new(
            ErrorCode::InvalidArgument,
            format!("{text:?} is not a version; versions are numbers from 1, or `active`"),
        )),
    }
}

/// Options of an activation.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Activation {
    /// Activate the version even if it breaks the compatibility rule or does harm.
    force: bool,
    /// With `known-clients`, only changes that break a client known to the broker are refused.
    compatibility_for: String,
}

/// Make a version the active one
///
/// This is usually a rollback. The broker checks the compatibility rule as for a new version.
#[utoipa::path(
    post, path = "/api/v1/schemas/{queue}/versions/{version}/activate", tag = "schemas",
    params(("queue" = String, Path, description = "The queue"), ("version" = u32, Path, description = "A number")),
    request_body = Activation,
    responses((status = 200, description = "The version, which is active now", body = Registered))
)]
pub(crate) async fn activate(
    Session(session): Session,
    Path((queue, version)): Path<(String, String)>,
    JsonBody(activation): JsonBody<Activation>,
) -> Result<Json<Registered>, Problem> {
    let Activation { force, compatibility_for } = activation;
    let compatibility_for = super::candidate::protected(&compatibility_for);
    let select = wire::SchemaSelect { queue, version: number(&version)?, force, compatibility_for };
    let activated = session.ask(op::SchemaActivate, &select).await?;
    Ok(Json(Registered { existed: true, ..activated.into() }))
}

/// Retire a version
///
/// Publishers that were generated from it are refused from now on.
#[utoipa::path(
    post, path = "/api/v1/schemas/{queue}/versions/{version}/retire", tag = "schemas",
    params(("queue" = String, Path, description = "The queue"), ("version" = u32, Path, description = "A number")),
    request_body = Nothing,
    responses((status = 200, description = "The version", body = SchemaVersion))
)]
pub(crate) async fn retire(
    Session(session): Session,
    Path((queue, version)): Path<(String, String)>,
    NoBody: NoBody,
) -> Result<Json<SchemaVersion>, Problem> {
    let select =
        wire::SchemaSelect { queue, version: number(&version)?, ..wire::SchemaSelect::default() };
    let response = session.ask(op::SchemaRetire, &select).await?;
    Ok(Json(response.version.unwrap_or_default().into()))
}

/// Which versions to compare.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(crate) struct DiffQuery {
    /// The earlier version.
    #[param(minimum = 1)]
    from: u32,
    /// The later version. Default: the active one.
    #[param(minimum = 1)]
    to: Option<u32>,
}

/// Compare two versions
#[utoipa::path(
    get, path = "/api/v1/schemas/{queue}/diff", tag = "schemas",
    params(("queue" = String, Path, description = "The queue"), DiffQuery),
    responses((status = 200, description = "What changed", body = SchemaDiff))
)]
pub(crate) async fn diff(
    Session(session): Session,
    Path(queue): Path<String>,
    Query(query): Query<DiffQuery>,
) -> Result<Json<SchemaDiff>, Problem> {
    let from = schema_of(&session, queue.clone(), at_least_one(query.from)?).await?;
    let to = schema_of(
        &session,
        queue.clone(),
        query.to.map(at_least_one).transpose()?.unwrap_or_default(),
    )
    .await?;
    let memory = compile_memory(&from.descriptor_set).max(compile_memory(&to.descriptor_set));
    let _permit = session.broker().budget().try_take_for_contract(memory).await?;
    let compared = tokio::task::spawn_blocking(move || {
        let old = linked(&from)?;
        let new = linked(&to)?;
        let changes =
            compare(&old, &new).map_err(|error| Problem::new(error.code(), error.to_string()))?;
        let changes = changes.iter().map(SchemaChange::from).collect();
        let number = |schema: &wire::SchemaResponse| {
            schema.version.as_ref().map_or(0, |version| version.version)
        };
        Ok(SchemaDiff {
            queue,
            from: number(&from),
            to: number(&to),
            changes,
            texts: TextChange::all(&from.sources, &to.sources),
        })
    });
    compared
        .await
        .unwrap_or_else(|_| {
            Err(Problem::new(ErrorCode::Internal, "the versions cannot be compared"))
        })
        .map(Json)
}

fn at_least_one(version: u32) -> Result<u32, Problem> {
    match version {
        0 => Err(Problem::new(ErrorCode::InvalidArgument, "versions are numbers from 1")),
        version => Ok(version),
    }
}

fn linked(schema: &wire::SchemaResponse) -> Result<Version, Problem> {
    let version = schema.version.clone().unwrap_or_default();
    Version::compile(
        &schema.descriptor_set,
        &version.message_type,
        Answer::of(&version.reply_type, &version.result_type),
    )
    .map_err(|error| {
        Problem::new(
            ErrorCode::Internal,
            format!("cannot read version {}: {error}", version.version),
        )
    })
}

/// The publishers and consumers of a queue.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SchemaClients {
    clients: Vec<SchemaClient>,
}

/// List the clients of a contract
#[utoipa::path(
    get, path = "/api/v1/schemas/{queue}/clients", tag = "schemas", params(("queue" = String, Path, description = "The queue")),
    responses((status = 200, description = "Clients that are connected, or were in the last thirty days", body = SchemaClients))
)]
pub(crate) async fn clients(
    Session(session): Session,
    Path(queue): Path<String>,
) -> Result<Json<SchemaClients>, Problem> {
    let found = session.clients(Some(&queue)).await?;
    Ok(Json(SchemaClients { clients: SchemaClient::merged(found) }))
}
