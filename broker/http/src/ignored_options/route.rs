//! [`Route`]: decides whether a mutating route can safely ignore an option that it does not read.
//!
//! All lists of names in this file are [normalized].

use std::collections::BTreeSet;

use super::vocabulary::normalized;

/// Options that ask for no change at all, or for a change only under a condition. Any name that
/// begins with `dry` is one too.
const SAFEGUARDS: &[&str] =
    &["check", "ifempty", "ifunused", "noop", "preview", "simulate", "validateonly", "whatif"];

/// Options that restrict a request to some of its targets.
const SELECTORS: &[&str] = &[
    "after",
    "before",
    "delayed",
    "delaykey",
    "except",
    "exclude",
    "group",
    "id",
    "key",
    "lane",
    "match",
    "max",
    "messageid",
    "newerthan",
    "olderthan",
    "only",
    "orderingkey",
    "prefix",
    "query",
    "selector",
    "seq",
    "since",
    "tenant",
    "until",
    "version",
    "where",
];

/// Options that name the caller, set how long it waits, or permit more than the default. Without
/// them, a request changes the same or less.
const PERMISSIVE: &[&str] = &["allgroup", "consumer", "force", "timeout", "wait", "withdeadletter"];

/// Options that only describe a change, except on a route that selects dead letters by them.
const REMARKS: &[&str] = &["error", "percent", "reason", "stack", "text"];

/// What a route acts on, which determines the options that could have restricted it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// Something that the request identifies completely, such as leases or a new message.
    Exact,
    /// The next messages of a group.
    Fetch,
    /// The settings or the state of a queue, a group, a schedule or a contract.
    Resource,
    /// A resource and everything in it, which is deleted.
    Deletion,
    /// All messages that match the selectors in the body.
    Bulk,
}

/// The decision about one option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The request is the same without it, or changes less.
    Redundant,
    /// It has no meaning for this route, so it is treated like any unknown parameter.
    Unrelated,
    /// The path or the body has a different value for it.
    Contradicts,
    /// Ignoring it could change more than the client asked for.
    Matters,
}

/// The names that one route takes, and what it acts on.
pub(super) struct Route {
    /// The query parameters, as they are spelled.
    pub(super) query: BTreeSet<String>,
    /// The normalized keys of the JSON body.
    pub(super) body: BTreeSet<String>,
    reach: Reach,
}

impl Route {
    /// Describes the route with this lower-case method and path template.
    pub(super) fn new(
        method: &str,
        path: &str,
        query: BTreeSet<String>,
        body: BTreeSet<String>,
    ) -> Route {
        let is_in_queue = path.contains("/{queue}");
        let reach = match path.rsplit('/').next().unwrap_or_default() {
            "purge" | "redrive" => Reach::Bulk,
            "fetch" => Reach::Fetch,
            "call" | "messages" | "validate" => Reach::Exact,
            _ if !is_in_queue || body.contains("leaseid") || path.contains("{seq}") => Reach::Exact,
            _ if method == "delete" => Reach::Deletion,
            _ => Reach::Resource,
        };
        Route { query, body, reach }
    }

    /// Judges an option that the route does not read from where the client put it. `stated` holds
    /// the values of the same option in the path or the body.
    pub(super) fn judge(
        &self,
        name: &str,
        values: &[String],
        stated: Option<&Vec<String>>,
    ) -> Verdict {
        let option = normalized(name);
        let option = option.as_str();
        if let Some(stated) = stated {
            return if are_equal(values, stated) {
                Verdict::Redundant
            } else {
                Verdict::Contradicts
            };
        }

        let is_remark = REMARKS.contains(&option) && self.reach != Reach::Bulk;
        if is_remark || PERMISSIVE.contains(&option) || self.is_within_default(option, values) {
            return Verdict::Redundant;
        }
        // The route would use its default for a key that the body leaves out.
        if SAFEGUARDS.contains(&option) || option.starts_with("dry") || self.body.contains(option) {
            return Verdict::Matters;
        }

        match (self.reach, SELECTORS.contains(&option)) {
            (Reach::Exact, true) => Verdict::Redundant,
            (Reach::Exact | Reach::Fetch | Reach::Resource, false) => Verdict::Unrelated,
            (Reach::Fetch | Reach::Resource, true) | (Reach::Deletion | Reach::Bulk, _) => {
                Verdict::Matters
            }
        }
    }

    /// Whether the route's default changes no more than these values ask for.
    fn is_within_default(&self, option: &str, values: &[String]) -> bool {
        let all_among = |texts: &[&str]| values.iter().all(|value| texts.contains(&value.as_str()));
        match (self.reach, option) {
            // A fetch takes one message by default.
            (Reach::Fetch, "max") => true,
            (Reach::Fetch, "group") => all_among(&["", "default"]),
            _ => SAFEGUARDS.contains(&option) && all_among(&["false", "0"]),
        }
    }
}

/// Whether a query has the same values as a path or a body. It may separate the elements of a list
/// with commas, and write a boolean as a digit or as a name without a value.
fn are_equal(values: &[String], stated: &[String]) -> bool {
    if let [stated] = stated {
        return values.iter().all(|value| {
            let lower_case = value.to_ascii_lowercase();
            value == stated
                || matches!(
                    (stated.as_str(), lower_case.as_str()),
                    ("true", "true" | "1" | "") | ("false", "false" | "0")
                )
        });
    }

    let elements: BTreeSet<&str> = values.iter().flat_map(|value| value.split(',')).collect();
    elements == stated.iter().map(String::as_str).collect()
}
