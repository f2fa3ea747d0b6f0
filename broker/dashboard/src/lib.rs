//! The dashboard: server-rendered pages that are readable without JavaScript. Pages never change
//! anything themselves; the scripts in assets/ make all changes through /api/v1. A form for a
//! script has `method="dialog"`, with which a browser submits nothing by itself.
//!
//! A handler queries the broker through `visit::Visit`, decides what to show, and fills a template
//! from templates/. `qwerq-http` serves the routes and handles access control.

// The order of a hash map must not reach an entry or a client.
#![cfg_attr(not(test), deny(clippy::iter_over_hash_type))]

mod action;
mod asset;
mod attempts;
mod audit;
mod calls;
mod chart;
mod choice;
mod cluster;
mod condition;
mod connections;
mod consumer;
mod contract;
mod contracts;
mod controls;
mod dead_letters;
mod diff;
mod error_pages;
mod extract;
mod find;
mod form;
mod form_value;
mod frame;
mod group_options;
mod groups;
mod jobs;
mod kinds;
mod lanes;
mod link;
mod message;
mod messages;
mod option_fields;
mod options;
mod overview;
mod pager;
mod prose;
mod publish;
mod query;
mod queue;
mod queue_head;
mod queue_table;
mod refusals;
mod retrying;
mod reveal;
mod running;
mod schedules;
mod search;
mod services;
mod settings;
mod sign_in;
mod state;
mod status;
mod streams;
mod time;
mod timeline;
mod visit;
mod workers;

use qwerq_http::HttpState;
use qwerq_http::dashboard::Dashboard;
use qwerq_http::routes;
use utoipa_axum::router::OpenApiRouter;

/// The dashboard, for [`qwerq_http::front_end`].
#[must_use]
pub fn dashboard() -> Dashboard {
    Dashboard {
        pages,
        open,
        instead_of_problems: |request, next| {
            Box::pin(error_pages::instead_of_problems(request, next))
        },
    }
}

/// The pages that need the token or a login.
fn pages() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new()
        .routes(routes!(overview::overview))
        .routes(routes!(find::find))
        .routes(routes!(jobs::jobs))
        .routes(routes!(streams::streams))
        .routes(routes!(schedules::all_schedules))
        .routes(routes!(contracts::contracts))
        .routes(routes!(connections::connections))
        .routes(routes!(cluster::cluster))
        .routes(routes!(audit::audit))
        .routes(routes!(settings::settings))
        .routes(routes!(options::create))
        .routes(routes!(queue::queue))
        .routes(routes!(group_options::group_options))
        .routes(routes!(lanes::lanes))
        .routes(routes!(groups::groups))
        .routes(routes!(queue::stored))
        .routes(routes!(attempts::message))
        .routes(routes!(queue::delayed))
        .routes(routes!(publish::publish))
        .routes(routes!(queue::dead_letters))
        .routes(routes!(contract::contract))
        .routes(routes!(schedules::schedules))
        .routes(routes!(diff::diff))
        .routes(routes!(options::options))
        .routes(routes!(form_value::form_value))
}

/// The routes that a visitor needs before signing in.
fn open() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(asset::asset)).routes(routes!(sign_in::sign_in))
}

#[cfg(test)]
mod tests {
    use std::fs;

    /// Without a method, a form that is submitted before its script has loaded puts its values into
    /// the URL.
    #[test]
    fn every_form_is_a_search_or_submits_nothing_by_itself() {
        let mut forms = 0;
        for entry in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/templates")).unwrap() {
            let template = fs::read_to_string(entry.unwrap().path()).unwrap();
            for rest in template.split("<form").skip(1) {
                let (tag, _) = rest.split_once('>').unwrap();
                let is_search = tag.contains(" method=\"get\"") && tag.contains(" action=\"/");
                assert!(is_search || tag.contains(" method=\"dialog\""), "{tag}");
                forms += 1;
            }
        }
        assert!(forms > 0);
    }
}
