//! Everything on the HTTP port: REST, the dashboard, events, metrics, and the protocol over
//! WebSocket; and what runs in a browser.

// The audit trail of each token's changes and refusals.
mod audit;
// A deploy that fails every message: its errors, and retrying all messages after the fix.
mod bad_deploy;
// Every text and list of every request, empty, too long and full of control characters.
mod bounds;
// The generated TypeScript client in a page.
mod browser;
// The permission `check` is enough for CI, and reads no message.
mod check_permission;
// The dashboard in a browser.
mod dashboard;
// `/api/v1/ws`: the event stream.
mod events;
// Tokens that are limited to one group.
mod group_rights;
// The commands, REST and the Rust client refuse the same harms, and can accept them.
mod harms;
// Fields with `debug_redact` are masked on every interface.
mod masks;
// `/metrics`, and the rules and dashboards that read it.
mod metrics;
// The permission `monitor` shows counts, and nothing from messages.
mod monitor_permission;
// REST: its resources, access control, and API documents.
mod rest;
// Token permissions on every interface.
mod rights;
// Routers and merged alerts, in the dashboard and in `status`.
mod routers;
// Spans of traced messages, which are exported over HTTP.
mod traces;
// `/ws`: the protocol over WebSocket.
mod websocket;

use qwerq_test_support as support;
