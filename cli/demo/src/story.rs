//! The script of the demo's shop. Times are in seconds since the shop opened. This module does not
//! use connections.

use std::ops::Range;

use qwerq_proto::wire::QueueOptions;

/// How long the shop has been open when the demo starts.
pub(crate) const PAST_S: u64 = 30 * MINUTE;

/// The length of a step. Each service acts once per step.
pub(crate) const STEP_S: u64 = 2;

/// The time between the storefront's calls to the pricing service.
pub(crate) const QUOTE_INTERVAL_S: u64 = 3 * STEP_S;

/// When the client `old-till` starts to send `amount_cents` as text.
pub(crate) const WRONG_SCHEMA_S: u64 = 18 * MINUTE;

/// When the second version of the `orders` contract is registered. The storefront and
/// [`UPDATED_WORKER`] are deployed with it, while `shipping-0` stays on the first version.
pub(crate) const NEW_CONTRACT_S: u64 = 22 * MINUTE;

/// The worker that is deployed at [`NEW_CONTRACT_S`].
pub(crate) const UPDATED_WORKER: &str = "billing-0";

/// The ordering key that one message blocks.
pub(crate) const BLOCKED_KEY: &str = "sku-9017";

/// The id of the order that fails twice, and of its payment.
pub(crate) const ORDER: &str = "4711";

/// When [`ORDER`] is placed.
pub(crate) const ORDER_S: u64 = 24 * MINUTE;

/// When [`ORDER`] is paid.
pub(crate) const PAYMENT_S: u64 = ORDER_S + 40;

/// The errors of the failed attempts on [`ORDER`].
pub(crate) const ORDER_ERRORS: [&str; 2] =
    ["tax service answered 503 Service Unavailable", "timeout after 5000 ms: POST /v1/tax"];

const MINUTE: u64 = 60;
const ALWAYS: u64 = u64::MAX;

/// A queue, and what the shop publishes to it.
pub(crate) struct Queue {
    pub(crate) name: &'static str,
    pub(crate) message_type: &'static str,
    pub(crate) per_minute: u64,
    pub(crate) options: fn(&mut QueueOptions),
}

pub(crate) const QUEUES: [Queue; 12] = [
    Queue {
        name: "orders",
        message_type: "Order",
        per_minute: 70,
        options: |options| {
            keep_records(options);
            options.lane_by = Some("customer".to_owned());
        },
    },
    Queue { name: "payments", message_type: "Payment", per_minute: 40, options: keep_records },
    Queue {
        name: "stock",
        message_type: "Reservation",
        per_minute: 30,
        options: |options| options.max_deliveries = Some(1_000),
    },
    Queue { name: "invoices", message_type: "Invoice", per_minute: 12, options: |_| {} },
    Queue { name: "mails", message_type: "Mail", per_minute: 54, options: |_| {} },
    Queue { name: "newsletter", message_type: "Mail", per_minute: 20, options: |_| {} },
    Queue {
        name: "refunds",
        message_type: "Refund",
        per_minute: 14,
        options: |options| options.max_deliveries = Some(2),
    },
    Queue {
        name: "reminders",
        message_type: "Mail",
        per_minute: 3,
        options: |options| options.delay_ms = Some(600_000),
    },
    Queue {
        name: "visits",
        message_type: "Visit",
        per_minute: 90,
        options: |options| {
            (options.mode, options.max_messages) = (Some("stream".to_owned()), Some(10_000))
        },
    },
    Queue { name: "photos.resize", message_type: "Photo", per_minute: 15, options: keep_records },
    Queue { name: "photos.tag", message_type: "Photo", per_minute: 6, options: keep_records },
    Queue { name: "photos.erase", message_type: "Photo", per_minute: 1, options: keep_records },
];

/// The service whose job types are the queues `photos.*`.
pub(crate) const ROUTER: &str = "shop.v1.Photos";

fn keep_records(options: &mut QueueOptions) {
    (options.keep_finished_ms, options.find_by) =
        (Some(24 * 60 * MINUTE * 1_000), Some("id".to_owned()));
}

/// A consuming service.
pub(crate) struct Worker {
    pub(crate) client: &'static str,
    /// A queue, or a router for all its job types.
    pub(crate) queue: &'static str,
    pub(crate) group: &'static str,
    /// When the worker disconnects for good.
    pub(crate) until_s: u64,
    pub(crate) behavior: Behavior,
}

/// How a worker handles its messages. Each failure is over once an operator has dealt with its
/// messages.
pub(crate) enum Behavior {
    /// Acknowledges each message at once.
    Healthy,
    /// Acknowledges with an invoice as the result. On [`ORDER`], it first fails with each of
    /// [`ORDER_ERRORS`].
    Bills,
    /// Handles one message per step.
    Slow,
    /// Takes three steps per message, and reports its progress.
    Reports,
    /// Hangs on the first message that it receives from this time on, after one progress report.
    Hangs(u64),
    /// Keeps failing on the first message with [`BLOCKED_KEY`] from this time on.
    Blocks(u64),
    /// Fails during this period, because a service that it depends on is down.
    Outage(Range<u64>),
}

pub(crate) static WORKERS: [Worker; 12] = [
    Worker {
        client: "mailer-0",
        queue: "mails",
        group: "mailer",
        until_s: ALWAYS,
        behavior: Behavior::Slow,
    },
    Worker {
        client: "mailer-1",
        queue: "mails",
        group: "mailer",
        until_s: 4 * MINUTE,
        behavior: Behavior::Slow,
    },
    Worker {
        client: UPDATED_WORKER,
        queue: "orders",
        group: "billing",
        until_s: ALWAYS,
        behavior: Behavior::Bills,
    },
    Worker {
        client: "shipping-0",
        queue: "orders",
        group: "shipping",
        until_s: ALWAYS,
        behavior: Behavior::Healthy,
    },
    Worker {
        client: "ledger-0",
        queue: "payments",
        group: "ledger",
        until_s: ALWAYS,
        behavior: Behavior::Healthy,
    },
    Worker {
        client: "warehouse-0",
        queue: "stock",
        group: "warehouse",
        until_s: ALWAYS,
        behavior: Behavior::Blocks(9 * MINUTE),
    },
    Worker {
        client: "pdf-0",
        queue: "invoices",
        group: "pdf",
        until_s: ALWAYS,
        behavior: Behavior::Hangs(20 * MINUTE + 30),
    },
    Worker {
        client: "campaigns-0",
        queue: "newsletter",
        group: "campaigns",
        until_s: 13 * MINUTE,
        behavior: Behavior::Healthy,
    },
    Worker {
        client: "payouts-0",
        queue: "refunds",
        group: "payouts",
        until_s: ALWAYS,
        behavior: Behavior::Outage(19 * MINUTE..29 * MINUTE),
    },
    Worker {
        client: "crm-0",
        queue: "reminders",
        group: "crm",
        until_s: ALWAYS,
        behavior: Behavior::Healthy,
    },
    Worker {
        client: "analytics-0",
        queue: "visits",
        group: "analytics",
        until_s: ALWAYS,
        behavior: Behavior::Healthy,
    },
    Worker {
        client: "studio-0",
        queue: "photos",
        group: "studio",
        until_s: ALWAYS,
        behavior: Behavior::Reports,
    },
];

/// The progress that [`Behavior::Reports`] reports in each step.
pub(crate) const STAGES: [(u32, &str); 3] = [(10, "loading"), (50, "processing"), (90, "saving")];

/// Returns the error of the message at `seq` during the outage, and whether it is permanent.
pub(crate) fn outage_error(seq: u64) -> (String, bool) {
    match seq % 12 {
        0 => (format!("no such payment p-{}", 40_000 + seq * 7), true),
        1..=3 => (format!("timeout after {} ms: POST /v1/refunds", 3_000 + seq % 40), false),
        _ => ("partner answered 502 Bad Gateway".to_owned(), false),
    }
}
