//! Procedural macros for the QWER-Q client. Use them through the `qwerq` crate.
//!
//! The macros check Rust items against the contracts in `qwerq.lock` at compile time. They need
//! neither a network connection nor a protobuf compiler.
//!
//! # Implementation
//!
//! An expansion parses its `arguments`, loads the `lock`, and looks up the type's `definition`.
//! Each `member` is then compared with its field (`field_check`) or has its attribute inferred
//! (`inference`). An item with types that prost may not know is encoded by `own_types` instead of
//! prost's derive. The item is emitted along with any `diagnostics`. Consumers and services check
//! their types through const assertions (`binding`).

mod accessors;
mod arguments;
mod assertion;
mod binding;
mod casing;
mod cfg_attr;
mod consumer;
mod contracts;
mod data_enum;
mod debug;
mod defaults;
mod definition;
mod derivation;
mod descriptors;
mod diagnostics;
mod duration;
mod enum_impls;
mod enumeration;
mod field;
mod field_check;
mod hygiene;
mod ignored_default;
mod inference;
mod jobs;
mod lock;
mod member;
mod message;
mod name;
mod oneof;
mod outline;
mod own_types;
mod prost_attribute;
mod queue;
mod renumbering;
mod rust_type;
mod serde_default;
mod service;
mod slot;
mod subset;
mod suggestion;
mod untagged;
mod wrapped;

use proc_macro::TokenStream;

/// Checks a struct against a queue's contract at compile time, and implements `qwerq::Contract`.
///
/// ```
/// #[qwerq::queue("orders.paid", message = "shop.v1.Payment")]
/// #[derive(Clone, PartialEq)]
/// struct Payment {
///     order_id: String,
///     cents: i64,
/// }
/// ```
///
/// Fields are matched by name. The macro takes their numbers and encodings from the contract and
/// derives `prost::Message`, which includes `Debug` and `Default`. If the fields already have
/// `#[prost(.., tag = "1")]` attributes, it instead checks their names, numbers, types, labels,
/// packing and defaults.
///
/// # Own field types
///
/// A field may have any type that implements `qwerq::Field` for its type in the contract, such as a
/// `Uuid`, a newtype or an enum. A map may be a `BTreeMap`, and a nested message or oneof may do
/// without `Option`. Such a struct is converted when it is sent and received, so it implements
/// `qwerq::payload::Payload` and `qwerq::AnyContract` instead of `prost::Message` and
/// `qwerq::Contract`. It has `Debug` and `Default` only if you derive or write them.
///
/// An `Option` of a list or map stands for a message that has only that list or map. If the
/// contract declares a scalar or enum `optional` and the struct has it without `Option`, its
/// `#[serde(default)]` replaces an absent value.
///
/// # Enums with data
///
/// An enum stands for a message that has only a oneof, and converts like a struct with own types.
/// Variants are matched with members by name. `File(Upload)` wraps the member's value. A unit,
/// struct or longer tuple variant holds the fields of the member's message. An unknown member is
/// undecodable, unless a unit variant has `#[qwerq(other)]`.
///
/// # Options
///
/// - `message = ".."`: the expected message type. Defaults to the contract's.
/// - `subset`: lets a consumer omit fields that it does not read. The generated constant `READS`
///   lists the remaining fields. The client refuses to send a struct that omits a field.
/// - `own_types`: always converts the struct. The compiler asks for it if you write `Debug` or
///   `Default` by hand, and each of your field types could also be an alias or a prost message.
/// - `body = Order`: makes a unit struct stand for the queue, whose messages have the existing type
///   `Order`. Use it to publish one type to several queues.
/// - `reply = Quote`: the reply type of a request/reply queue. Implements `qwerq::CallContract`.
/// - `result = Report`: the type that the queue's handlers return. Implements
///   `qwerq::ResultContract`.
/// - `schema = "path"`: the lock file or its directory, relative to `Cargo.toml`. Defaults to the
///   nearest `qwerq.lock` in the crate's directory or above.
///
/// # Field attributes
///
/// - `#[qwerq(name = "total")]`: the field's name in the contract.
/// - `#[qwerq(string)]`: converts a `string` field with `Display` and `FromStr`.
/// - `#[qwerq(with = module)]`: converts the whole field with the module's `to_wire` and
///   `from_wire`, which have the signatures of `qwerq::Field`.
/// - `#[qwerq(skip)]`: the field is not sent, and is `Default::default()` when received.
/// - `#[qwerq(unchecked)]`: skips the check of its nested message, enum or oneof type.
///
/// # Errors
/// Compilation fails if the lock file is missing or damaged, the queue has no contract in it, or
/// the struct does not match the contract. Run `qwer-q gen` to create or update the lock file.
/// `qwer-q contract infer --rust` writes a contract from the struct.
#[proc_macro_attribute]
pub fn queue(arguments: TokenStream, item: TokenStream) -> TokenStream {
    hygiene::expand_type(queue::expand, arguments.into(), item.into()).into()
}

/// Checks a struct or enum against a protobuf message in `qwerq.lock`. Use it for nested messages,
/// replies and results. Fields and variants work as in [`macro@queue`].
///
/// The message's name is optional if exactly one message is named like the item.
///
/// ```
/// #[qwerq::message("shop.v1.Line")]
/// #[derive(Clone, PartialEq)]
/// struct Line {
///     article: String,
///     quantity: u32,
/// }
/// ```
///
/// # Options
///
/// - `queue = ".."`: the queue whose contract defines the type. By default, all contracts are
///   searched.
/// - `subset`, `own_types` and `schema`: see [`macro@queue`].
///
/// # Errors
/// Compilation fails if the type is not found, the struct does not match it, or contracts define it
/// differently and `queue` is not set.
#[proc_macro_attribute]
pub fn message(arguments: TokenStream, item: TokenStream) -> TokenStream {
    hygiene::expand_type(message::expand, arguments.into(), item.into()).into()
}

/// Checks an enum against a protobuf enum in `qwerq.lock`.
///
/// Variants are matched by name, so `STATUS_OPEN` is `Open` or `StatusOpen`. Unless the enum has an
/// `other` variant, its discriminants must be the contract's numbers, as in `Open = 1`. `Default` is
/// the contract's first value, unless the enum derives it or has an `other` variant. A zero value
/// named `.._UNSPECIFIED` needs no variant. `#[qwerq(name = "..")]` sets a variant's value.
///
/// ```
/// #[qwerq::enumeration("shop.v1.Status")]
/// #[derive(Clone, Copy, Debug, PartialEq)]
/// enum Status {
///     Unspecified,
///     Open,
///     Paid,
///     #[qwerq(other)]
///     Other(i32),
/// }
/// ```
///
/// The `other` variant holds the values that the enum lacks, such as those of a newer contract.
/// With it, the enum converts to and from `i32` with `From`. Without it, the macro derives
/// `prost::Enumeration`, and an unknown value in a field of this type is undecodable.
///
/// With the option `own_numbers`, the enum keeps its discriminants and gets no public impls. The
/// contract's numbers are then used only on the wire. The name and the `queue`, `subset` and
/// `schema` options work as in [`macro@message`].
///
/// # Errors
/// Compilation fails if the enum is not found, a variant's name or number does not match, or a
/// value is missing and `subset` is not set.
#[proc_macro_attribute]
pub fn enumeration(arguments: TokenStream, item: TokenStream) -> TokenStream {
    hygiene::expand_type(enumeration::expand, arguments.into(), item.into()).into()
}

/// Checks an enum against a protobuf oneof in `qwerq.lock`.
///
/// Each variant wraps one field's value. Unless the variants have prost tags, the macro takes them
/// from the contract and derives `prost::Oneof`. Variants may have their own types, like the
/// fields of a [`macro@queue`] struct. In the message, the oneof is this enum or an `Option` of it.
/// Without prost's attributes, it may also have the unit, struct and tuple variants of a
/// [`macro@queue`] enum.
///
/// ```
/// #[qwerq::oneof("shop.v1.Order.delivery")]
/// #[derive(Clone, PartialEq)]
/// enum Delivery {
///     Pickup(String),
///     Address(Address),
/// }
/// # #[qwerq::message("shop.v1.Address")]
/// # #[derive(Clone, PartialEq)]
/// # struct Address { street: String, city: String }
/// ```
///
/// Accepts the `queue`, `own_types` and `schema` options of [`macro@message`].
///
/// # Errors
/// Compilation fails if the oneof is not found, or a variant is missing or does not match its
/// field.
#[proc_macro_attribute]
pub fn oneof(arguments: TokenStream, item: TokenStream) -> TokenStream {
    hygiene::expand_type(oneof::expand, arguments.into(), item.into()).into()
}

/// Implements `qwerq::Field`, so that a type can be a field of a message.
///
/// A struct with one field converts like that field. With `#[qwerq(string)]` on the field or on the
/// whole type, it converts with `Display` and `FromStr` instead.
///
/// ```
/// #[derive(qwerq::Field)]
/// struct Cents(i64);
///
/// #[derive(qwerq::Field)]
/// struct Host(#[qwerq(string)] std::net::IpAddr);
///
/// #[qwerq::queue("orders.paid")]
/// struct Payment {
///     order_id: String,
///     cents: Cents,
/// }
/// ```
///
/// # Errors
/// Compilation fails without `string` unless the type is a struct with exactly one field, apart
/// from `PhantomData`.
#[proc_macro_derive(Field, attributes(qwerq))]
pub fn field(item: TokenStream) -> TokenStream {
    field::expand(item.into()).into()
}

/// Returns the contracts that the crate was compiled against, as a `qwerq::Contracts`. Use it to
/// check them against the broker at startup.
///
/// The arguments are queue names, in which `*` matches any characters. The default is every
/// contract in `qwerq.lock`. Also accepts the `schema` option of [`macro@queue`].
///
/// ```
/// async fn check(client: &qwerq::Client) -> Result<(), Box<dyn std::error::Error>> {
///     qwerq::contracts!("orders.*", "pricing.quote").check(client).await?;
///     Ok(())
/// }
/// ```
///
/// # Errors
/// Compilation fails if the lock file is missing or damaged, or a name matches no queue.
#[proc_macro]
pub fn contracts(arguments: TokenStream) -> TokenStream {
    contracts::expand(arguments.into()).into()
}

/// Turns an async function into a message handler that can be passed to `App::worker`. The function
/// can still be called directly.
///
/// ```
/// # #[qwerq::queue("orders.paid")]
/// # #[derive(Clone, PartialEq)]
/// # struct Payment { order_id: String, cents: i64 }
/// #[qwerq::consumer("orders.paid", group = "billing", concurrency = 8)]
/// async fn book(payment: Payment) -> Result<(), std::io::Error> {
///     println!("order {}: {} cents", payment.order_id, payment.cents);
///     Ok(())
/// }
/// ```
///
/// Returning `Ok(())` acknowledges the message. After an error or a panic, it is redelivered with
/// the queue's backoff; see `IntoFailure` to change that for an error. If the contract has a result
/// type `T`, the function may return `Result<T, E>` to send the result with the ack.
///
/// The first argument is the message: a [`macro@queue`] struct, a generated message, or `Raw` for
/// undecoded bytes. It may be followed by `Ctx`, `State<T>`, `Headers` and other `FromCtx` types,
/// in any order.
///
/// # Options
///
/// - `group = "billing"`: the consumer group, as a string or a constant. Defaults to `default` on a
///   queue, and to an independent reader on a stream.
/// - `concurrency = 8`: the maximum number of messages handled at once. Defaults to 1.
/// - `prefetch = 64`: the maximum number of unacknowledged messages. Defaults to 32 or twice the
///   concurrency, whichever is greater.
/// - `visibility_timeout = "30s"`: how long a lease lasts between renewals, up to 12 hours.
///   Defaults to the queue's setting.
/// - `timeout = "5m"`: the time limit for handling one message. Unlimited by default.
/// - `start_at = "end"`: where a new group starts, `beginning` or `end`. Defaults to the queue's
///   setting.
/// - `broadcast`: gives every process each new event of a stream, without a group or retries. On a
///   stream, a consumer needs this, `group` or `start_at`.
/// - `weight = 10`: its share of the turns under a shared limit, from 1 (the default) to 1,000.
/// - `batch = 500`: calls the function with a `qwerq::worker::Batch` of up to this many messages.
///   `concurrency` and `timeout` then apply to batches.
/// - `batch_wait = "2s"`: how long a batch waits to fill after its first message. Defaults to 1 s.
/// - `key_runs`: lets a batch have several messages of an ordering key, in order.
/// - `dead_letters`: calls the function for each dead letter of the queue, instead of each message.
///   An argument of type `DeadLetterInfo` says why the job failed. The group defaults to the one in
///   which the app consumes the queue.
/// - `undecodable = "nack"`: whether to `reject` (the default) or `nack` a payload that cannot be
///   decoded.
/// - `unchecked`: accepts any prost message without comparing it with the contract, such as a type
///   that prost-build generated in another crate.
/// - `schema = "path"`: see [`macro@queue`].
///
/// # Errors
/// Compilation fails if the message or result type does not match the contract, or the lock file
/// declares groups for the queue and `group` names a different one. The function must not be
/// generic, and takes at most eight arguments, all by value.
#[proc_macro_attribute]
pub fn consumer(arguments: TokenStream, item: TokenStream) -> TokenStream {
    consumer::expand(arguments.into(), item.into()).into()
}

/// Generates a typed RPC client and server from a trait.
///
/// For a trait `Pricing`, the macro generates `PricingClient`, whose calls time out after 30
/// seconds by default, and `PricingServer`, which wraps an implementation for `App::service`. Each
/// method uses the queue `<service>.<method>`. With an `[[infer]]` table in `qwerq.toml`,
/// `qwer-q gen` writes their contracts from the trait.
///
/// ```
/// # #[qwerq::message("shop.v1.QuoteRequest")]
/// # #[derive(Clone, PartialEq)]
/// # struct QuoteRequest { article: String, quantity: u32 }
/// # #[qwerq::message("shop.v1.Quote")]
/// # #[derive(Clone, PartialEq)]
/// # struct Quote { cents: i64 }
/// #[qwerq::service("pricing")]
/// trait Pricing {
///     async fn quote(&self, request: QuoteRequest) -> Result<Quote, qwerq::Status>;
/// }
///
/// async fn price_of_tea(client: &qwerq::Client) -> Result<Quote, qwerq::Error> {
///     let request = QuoteRequest { article: "tea".to_owned(), quantity: 1 };
///     PricingClient::new(client).quote(request).await
/// }
/// ```
///
/// A method takes `&self`, the request, and optionally a `CallInfo` with the call's headers and
/// deadline. It returns `Result<Reply, E>`, where `E` is `CallError`, `Status`, a type that
/// implements `IntoCallError`, or any other error that can be displayed, such as `anyhow::Error`.
/// The macro accepts the `schema` option of [`macro@queue`].
///
/// # Errors
/// Compilation fails if a method has a different signature, has no contract in `qwerq.lock`, or
/// does not match the contract's request and reply types.
#[proc_macro_attribute]
pub fn service(arguments: TokenStream, item: TokenStream) -> TokenStream {
    service::expand(arguments.into(), item.into()).into()
}

/// Checks a trait against a job router in `qwerq.lock`, and generates the router's client.
///
/// For a trait `Photos` or `PhotosHandlers`, the macro generates `PhotosRouter`. It has a typed
/// queue and a constant for each job type, and `implement`, which wraps an implementation of the
/// trait for `App::jobs`.
///
/// ```
/// # #[qwerq::message("photos.v1.Photo", schema = "../../photos")]
/// # #[derive(Clone, PartialEq)]
/// # struct Photo { id: String }
/// # #[qwerq::message("photos.v1.Thumbnail", schema = "../../photos")]
/// # #[derive(Clone, PartialEq)]
/// # struct Thumbnail { url: String }
/// use qwerq::{App, Ctx, Failure};
///
/// #[qwerq::jobs("photos", schema = "../../photos")]
/// trait Photos {
///     async fn resize(&self, photo: Photo, ctx: Ctx) -> Result<Thumbnail, Failure>;
///     async fn erase(&self, photo: Photo) -> Result<(), std::io::Error>;
/// }
///
/// fn add_jobs(app: App, studio: impl Photos) -> App {
///     app.jobs(PhotosRouter::implement(studio).concurrency(4))
/// }
/// ```
///
/// A method takes `&self`, the message, and optionally a `Ctx`. It returns the job's result type,
/// or `()` if there is none, and any error that a [`macro@consumer`] may return. A job named like a
/// member of the router, such as `pause` or `new`, has the suffix `_job`. The macro accepts the
/// `schema` option of [`macro@queue`].
///
/// # Errors
/// Compilation fails if a job has no method, a method has no job, or their types differ.
#[proc_macro_attribute]
pub fn jobs(arguments: TokenStream, item: TokenStream) -> TokenStream {
    jobs::expand(arguments.into(), item.into()).into()
}
