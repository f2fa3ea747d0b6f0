//! Request types, generated from the table in `proto/src/opcode/table.rs`: the message, the claim
//! and the audit name of each.
//!
//! `net/requests.rs` matches every [`Request`], and the shard matches every [`Operation`], so a row
//! without a handler does not compile.

use bytes::Bytes;
use prost::{DecodeError, Message};
use qwerq_proto::name::DEFAULT_GROUP;
use qwerq_proto::op::{self, Operation as _};
use qwerq_proto::{Opcode, queue_option, wire};

use crate::token::Right;

use super::{Claim, Need};

/// The undecoded payload of a request. Decoding is deferred, because a PUBLISH must reserve its
/// memory first.
#[derive(Debug)]
pub struct Encoded<M> {
    /// The bytes.
    pub payload: Bytes,
    /// Decodes the bytes.
    pub decode: fn(Bytes) -> Result<M, DecodeError>,
    /// Returns the permissions that the message requires.
    pub claim: fn(&M) -> Claim<'_>,
    /// Whether the message must come with a request id.
    pub needs_id: fn(&M) -> bool,
}

/// Builds the claim of a message from its row in the opcode table.
macro_rules! claim {
    ($message:ident, $need:ident $(($right:ident))? $(, queue: $queue:ident)? $(, also: $also:ident)?) => {{
        let _ = $message;
        let claim = Claim { need: Need::$need $((Right::$right))?, queue: "", group: None, other_groups: &[], besides: None, items: &[], subscription: None, action: None };
        $(let claim = Claim { queue: &$message.$queue, ..claim };)?
        $(let claim = $also($message, claim);)?
        claim
    }};
}

/// Whether a message needs a request id. A request without a reply has no type in [`op`].
macro_rules! needs_id {
    ($request:ident) => {
        |_| false
    };
    ($request:ident, $when:ident) => {
        op::$request::needs_id
    };
}

macro_rules! requests {
    (
        requests {$(
            $request:ident = $_value:literal, $text:literal, $_sender:ident, $message:ident $(-> $_reply:ident)? {
                $(repeat: $_repeat:ident,)? $(id: $id:ident,)?
                needs: $need:ident $(($right:ident))? $(, queue: $queue:ident)? $(, also: $also:ident)? $(, audit: $action:literal)?
            };
        )*}
        operations {$(
            $operation:ident = $_op_value:literal, $op_text:literal, client, $op_message:ident -> $_op_reply:ident {
                $(repeat: $_op_repeat:ident,)? $(id: $_op_id:ident,)?
                needs: $op_need:ident $(($op_right:ident))? $(, queue: $op_queue:ident)? $(, also: $op_also:ident)?
                $(, audit: $op_action:literal)? $(, large: $large:literal)?
            };
        )*}
        replies { $($reply:ident = $_reply_value:literal, $_reply_text:literal, broker, $_reply_message:ident;)* }
    ) => {
        /// A request from a client.
        #[derive(Debug)]
        pub enum Request {
            $(#[doc = $text] $request(Encoded<wire::$message>),)*
            /// Any other request.
            Operation(Encoded<Box<Operation>>),
        }

        impl Request {
            /// Wraps the payload of a frame. Returns `None` if only the broker sends this opcode.
            #[must_use]
            #[inline]
            pub fn of(opcode: Opcode, payload: Bytes) -> Option<Request> {
                Some(match opcode {
                    $(Opcode::$request => Request::$request(Encoded {
                        payload,
                        decode: wire::$message::decode,
                        claim: |message| claim!(message, $need $(($right))? $(, queue: $queue)? $(, also: $also)?),
                        needs_id: needs_id!($request $(, $id)?),
                    }),)*
                    $(Opcode::$operation => Request::Operation(Encoded {
                        payload,
                        decode: |payload| Ok(Box::new(Operation::$operation(wire::$op_message::decode(payload)?))),
                        claim: |operation| operation.claim(),
                        needs_id: |operation| operation.needs_id(),
                    }),)*
                    $(Opcode::$reply)|* => return None,
                })
            }
        }

        /// A request that is passed to the shard unchanged.
        #[derive(Debug)]
        pub enum Operation {
            $(#[doc = $op_text] $operation(wire::$op_message),)*
        }

        impl Operation {
            /// Returns the permissions that the operation requires.
            fn claim(&self) -> Claim<'_> {
                match self {
                    $(Operation::$operation(message) => {
                        claim!(message, $op_need $(($op_right))? $(, queue: $op_queue)? $(, also: $op_also)?)
                    })*
                }
            }

            /// Returns whether the operation must have a request id.
            fn needs_id(&self) -> bool {
                match self {
                    $(Operation::$operation(message) => op::$operation::needs_id(message),)*
                }
            }

            /// Its name in the audit trail, if it has one.
            pub(crate) fn audit_name(&self) -> Option<&'static str> {
                match self {
                    $($(Operation::$operation(_) => Some($op_action),)?)*
                    _ => None,
                }
            }

            /// Whether it must wait until there is memory for its reply.
            pub(crate) fn has_large_reply(&self) -> bool {
                match self {
                    $($(Operation::$operation(_) => $large,)?)*
                    _ => false,
                }
            }
        }

        /// Returns the name of a refused request in the audit trail: its audit name, or else the
        /// name of its opcode, such as `queue.info`.
        pub(crate) fn action_of(opcode: Opcode) -> String {
            match opcode {
                $($(Opcode::$request => $action.to_owned(),)?)*
                $($(Opcode::$operation => $op_action.to_owned(),)?)*
                // Both requests list clients, and share one name in the audit trail.
                Opcode::ClientList => action_of(Opcode::SchemaClients),
                _ => opcode.name().to_lowercase().replace('_', "."),
            }
        }

        /// A request that the audit trail records.
        #[derive(Debug, Clone, Copy)]
        pub enum Action {
            $($(#[doc = concat!("`", $action, "`")] $request,)?)*
            $($(#[doc = concat!("`", $op_action, "`")] $operation,)?)*
        }

        impl Action {
            /// Its name in the audit trail.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $($(Action::$request => $action,)?)*
                    $($(Action::$operation => $op_action,)?)*
                }
            }
        }
    };
}

qwerq_proto::opcode_table!(requests);

impl Operation {
    /// Returns the queue that the operation concerns, or an empty name.
    pub(crate) fn queue(&self) -> &str {
        self.claim().queue
    }
}

/// A responder needs `serve` instead of `consume`, and a tail needs `consume` for the whole queue.
/// A refusal names the subscription.
fn subscription<'a>(consume: &'a wire::Consume, claim: Claim<'a>) -> Claim<'a> {
    let need =
        if consume.role() == wire::Role::Serve { Need::Right(Right::Serve) } else { claim.need };
    let has_group = matches!(consume.role(), wire::Role::Consume | wire::Role::DeadLetters);
    let group = has_group.then(|| named_or_default(&consume.group));
    Claim { need, group, subscription: Some(consume.subscription), ..claim }
}

/// A fetch consumes for one group.
fn fetching<'a>(fetch: &'a wire::Fetch, claim: Claim<'a>) -> Claim<'a> {
    Claim { group: Some(named_or_default(&fetch.group)), ..claim }
}

/// An offset belongs to one group.
fn committing<'a>(commit: &'a wire::CommitOffset, claim: Claim<'a>) -> Claim<'a> {
    Claim { group: Some(&commit.group), ..claim }
}

/// A request about one group needs `manage` only for that group.
fn group_claim<'a>(request: &'a wire::GroupRequest, claim: Claim<'a>) -> Claim<'a> {
    // A group's dead letter handler belongs to the group.
    let group = request.group.strip_suffix(qwerq_proto::name::HANDLER_SUFFIX);
    Claim { group: if_named(group.unwrap_or(&request.group)), ..claim }
}

/// A request about a message changes only the group that it names.
fn message_claim<'a>(message: &'a wire::MessageName, claim: Claim<'a>) -> Claim<'a> {
    Claim { group: if_named(&message.group), ..claim }
}

fn retrying_claim<'a>(messages: &'a wire::RetryingMessages, claim: Claim<'a>) -> Claim<'a> {
    Claim { group: if_named(&messages.group), ..claim }
}

fn if_named(group: &str) -> Option<&str> {
    (!group.is_empty()).then_some(group)
}

/// Returns `group`, or the default group if it is empty. On a stream, an empty name means no group.
/// Only the shard knows the mode, so it checks that case (`shard/delivery/group_permissions.rs`).
pub(super) fn named_or_default(group: &str) -> &str {
    if group.is_empty() { DEFAULT_GROUP } else { group }
}

/// An attachment names the sender and has the body that SQS consumers get, and no contract checks
/// it. So it needs `manage` too.
fn with_attachments<'a>(publish: &'a wire::Publish, claim: Claim<'a>) -> Claim<'a> {
    let besides = publish
        .items
        .iter()
        .any(|item| !item.attachment.is_empty())
        .then_some((Right::Manage, claim.queue));
    Claim { besides, items: &publish.items, ..claim }
}

/// A schedule publishes, so whoever changes one needs `publish` too.
fn publishing<'a, M>(_: &'a M, claim: Claim<'a>) -> Claim<'a> {
    Claim { besides: Some((Right::Publish, claim.queue)), ..claim }
}

/// A queue publishes to the dead letter queue that it names, so whoever names one needs `publish`
/// for it.
pub(super) fn with_options<'a>(
    options: Option<&'a wire::QueueOptions>,
    claim: Claim<'a>,
) -> Claim<'a> {
    Claim {
        besides: options
            .and_then(queue_option::dead_letter_queue)
            .map(|target| (Right::Publish, target)),
        ..claim
    }
}

/// A consumer may be deployed before the queue's owner, so the manager of a group may create its
/// queue with the default options. The defaults of `apply` have declared groups. They are open to
/// a token that registers contracts too, since a registration can also create the queue.
fn creating<'a>(create: &'a wire::QueueCreate, claim: Claim<'a>) -> Claim<'a> {
    let options = create.options.as_ref().filter(|given| **given != wire::QueueOptions::default());
    let declared = Some("declared".to_owned());
    let of_apply = wire::QueueOptions { groups: declared, ..wire::QueueOptions::default() };
    match options {
        Some(given) if *given == of_apply => Claim { need: Need::Applier, ..claim },
        Some(_) => with_options(options, claim),
        None => Claim { need: Need::AnyManager, ..claim },
    }
}

/// A copy shows the options and the contract of its origin. The shard demands the permissions that
/// depend on those (`shard/admin/queues/copies.rs`).
fn copying<'a>(copy: &'a wire::QueueCopy, claim: Claim<'a>) -> Claim<'a> {
    Claim { besides: Some((Right::Look, &copy.origin)), ..claim }
}

/// An update needs `publish` for any dead letter queue that it names.
fn updating<'a>(update: &'a wire::QueueUpdate, claim: Claim<'a>) -> Claim<'a> {
    with_options(update.options.as_ref(), claim)
}

/// A request about one queue is refused without the permission. A request about all queues omits
/// the forbidden ones.
fn single_queue_claim<'a, M>(_: &'a M, claim: Claim<'a>) -> Claim<'a> {
    match claim.need {
        Need::Seen(right) if !claim.queue.is_empty() => Claim { need: Need::Right(right), ..claim },
        _ => claim,
    }
}

/// A dry run would have changed nothing.
fn dry_run<'a>(register: &'a wire::SchemaRegister, claim: Claim<'a>) -> Claim<'a> {
    Claim { action: register.dry_run.then_some("contract.check"), ..claim }
}

/// Each kind of change of a cluster has its own audit name.
fn kind_of_change<'a>(change: &'a wire::ClusterChange, claim: Claim<'a>) -> Claim<'a> {
    Claim { action: Some(action_of_change(change)), ..claim }
}

/// Returns the audit name of a cluster change.
pub(crate) fn action_of_change(change: &wire::ClusterChange) -> &'static str {
    match change.change {
        Some(wire::cluster_change::Change::Add(_)) => "cluster.add",
        Some(wire::cluster_change::Change::Remove(_)) => "cluster.remove",
        Some(wire::cluster_change::Change::Transfer(_)) => "cluster.transfer",
        None => "cluster.change",
    }
}

/// Each kind of CONTROL has its own audit name. One about groups needs `manage` only for those.
fn kind_of_control<'a>(control: &'a wire::Control, claim: Claim<'a>) -> Claim<'a> {
    // The shard demands more for the record of the queue itself.
    if let Some(wire::control::Change::Declare(_)) = control.change {
        return Claim { need: Need::Applier, action: Some(action_of_control(control)), ..claim };
    }
    Claim {
        action: Some(action_of_control(control)),
        group: if_named(&control.group),
        other_groups: &control.others,
        ..claim
    }
}

/// Returns the audit name of a CONTROL.
pub(crate) fn action_of_control(control: &wire::Control) -> &'static str {
    let [pause, resume, update] = match (&control.lane, control.group.is_empty()) {
        (Some(_), _) => ["lane.pause", "lane.resume", "lane.update"],
        (None, false) => ["group.pause", "group.resume", "group.update"],
        (None, true) => ["queue.pause", "queue.resume", "queue.update"],
    };
    match control.change {
        Some(wire::control::Change::Pause(_)) => pause,
        Some(wire::control::Change::Resume(_)) => resume,
        Some(
            wire::control::Change::Update(_)
            | wire::control::Change::Owner(_)
            | wire::control::Change::Declare(_),
        )
        | None => update,
    }
}

/// A redrive is about the queue of its dead letters. It needs `publish` for another queue that it
/// sends them to.
fn redrive<'a>(redrive: &'a wire::Redrive, claim: Claim<'a>) -> Claim<'a> {
    let queue = redrive.letters.as_ref().map_or("", |letters| &letters.queue);
    Claim {
        queue,
        besides: (!redrive.to.is_empty()).then_some((Right::Publish, &redrive.to)),
        ..claim
    }
}
