//! A token's grants: each is a permission for the queues that match a pattern. `consume` and
//! `manage` can be limited to the groups of a second pattern.
//!
//! Both patterns are one text, `orders:billing`. No name has a `:`, so a version that knows no
//! groups matches no queue with it.

use qwerq_proto::name::{self, DLQ_SUFFIX};
use qwerq_proto::{ErrorCode, excerpt, wire};

use super::right::Right;

/// The maximum number of grants per token.
const GRANTS_MAX: usize = 1_000;

/// The permissions of a token.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Grants(Vec<Grant>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Grant {
    right: Right,
    queues: String,
    /// The pattern of the groups that it is limited to, or `None` for the whole queue.
    groups: Option<String>,
}

impl Grant {
    fn new(right: Right, text: &str) -> Grant {
        let (queues, groups) =
            text.split_once(':').map_or((text, None), |(queues, groups)| (queues, Some(groups)));
        Grant { right, queues: queues.to_owned(), groups: groups.map(str::to_owned) }
    }

    /// Returns whether it grants `right` for whole queues. Managing a group includes looking at its
    /// queue.
    fn covers_queues(&self, right: Right) -> bool {
        self.right.includes(right) && (self.groups.is_none() || right.only_views())
    }

    fn to_wire(&self) -> wire::TokenRight {
        let queues = self
            .groups
            .as_ref()
            .map_or_else(|| self.queues.clone(), |groups| format!("{}:{groups}", self.queues));
        wire::TokenRight { right: self.right.name().to_owned(), queues }
    }
}

impl Grants {
    /// Parses the permissions of a new token.
    ///
    /// # Errors
    /// Fails if they are invalid.
    pub fn parse(rights: &[wire::TokenRight]) -> Result<Grants, wire::Error> {
        let refused = |text: String| ErrorCode::InvalidArgument.with(text);
        if rights.is_empty() {
            return Err(refused("the token has no permissions; grant at least one".to_owned()));
        }
        if rights.len() > GRANTS_MAX {
            let text = format!(
                "{} permissions, but the maximum is {GRANTS_MAX}; combine them with patterns such \
                 as `orders.*`",
                rights.len()
            );
            return Err(refused(text));
        }

        let grant = |given: &wire::TokenRight| {
            let Some(right) = Right::named(&given.right) else {
                let known = Right::ALL.map(Right::name).join(", ");
                return Err(refused(format!(
                    "unknown permission `{}`; expected one of {known}",
                    given.right
                )));
            };

            if right == Right::Admin {
                return match given.queues.as_str() {
                    "" | "*" => Ok(Grant::new(right, "*")),
                    queues => Err(refused(format!(
                        "`admin` applies to all queues and cannot be limited to `{queues}`; use \
                         `manage` for specific queues"
                    ))),
                };
            }

            let grant = Grant::new(right, &given.queues);
            if let Some(owner) = grant.queues.strip_suffix(DLQ_SUFFIX) {
                // The permissions for the source queue apply to its dead letters, so this grant
                // would allow nothing.
                let needed = if right.only_views() { right } else { Right::Manage };
                return Err(refused(format!(
                    "dead letters belong to their queue: for those in `{}` grant the permission \
                     `{}` for `{owner}`",
                    grant.queues,
                    needed.name()
                )));
            }

            if !is_pattern(&grant.queues) {
                return Err(refused(format!(
                    "`{}` is neither the name of a queue nor a pattern; in a pattern `*` stands \
                     for any characters, as in `orders.*`",
                    grant.queues
                )));
            }

            match &grant.groups {
                Some(_) if !matches!(right, Right::Consume | Right::Manage) => {
                    Err(refused(format!(
                        "only `consume` and `manage` can be limited to a group; grant `{}` for the \
                     queue `{}`",
                        right.name(),
                        grant.queues
                    )))
                }
                Some(groups) if !is_pattern(groups) => Err(refused(format!(
                    "`{}` is neither the name of a group nor a pattern; write QUEUE:GROUP, such \
                     as `orders:billing` or `orders:billing.*`",
                    excerpt(groups)
                ))),
                _ => Ok(grant),
            }
        };
        rights.iter().map(grant).collect::<Result<_, _>>().map(Grants)
    }

    /// Reads the permissions of a stored token. Those that only a newer version understands allow
    /// nothing.
    pub(super) fn stored(rights: &[wire::TokenRight]) -> Grants {
        let grant = |stored: &wire::TokenRight| {
            Some(Grant::new(Right::named(&stored.right)?, &stored.queues))
        };
        Grants(rights.iter().filter_map(grant).collect())
    }

    /// Converts the permissions to their wire form.
    #[must_use]
    pub fn to_wire(&self) -> Vec<wire::TokenRight> {
        self.0.iter().map(Grant::to_wire).collect()
    }

    /// Whether one of them is limited to groups.
    pub(super) fn name_groups(&self) -> bool {
        self.0.iter().any(|grant| grant.groups.is_some())
    }

    /// Returns whether they grant `right` for a whole queue. Dead letters belong to their source
    /// queue: `look`, `check` and `monitor` on it apply to them too, and `manage` allows everything
    /// else.
    #[must_use]
    pub fn allow(&self, right: Right, queue: &str) -> bool {
        let (right, queue) = match queue.strip_suffix(DLQ_SUFFIX) {
            Some(owner) if right.only_views() || right == Right::Admin => (right, owner),
            Some(owner) => (Right::Manage, owner),
            None => (right, queue),
        };
        self.0.iter().any(|grant| grant.covers_queues(right) && matches(&grant.queues, queue))
    }

    /// Returns whether they grant `right` for this group of a queue, or with `None` for at least
    /// one of its groups.
    pub(super) fn allow_group(&self, right: Right, queue: &str, group: Option<&str>) -> bool {
        let is_for_it = |grant: &Grant| {
            let has_group = grant
                .groups
                .as_ref()
                .is_some_and(|groups| group.is_none_or(|group| matches(groups, group)));
            has_group && grant.right == right && matches(&grant.queues, queue)
        };
        self.allow(right, queue) || !name::is_dlq(queue) && self.0.iter().any(is_for_it)
    }

    /// The patterns of the groups of a queue to which `right` is limited.
    pub(super) fn groups_of(&self, right: Right, queue: &str) -> Vec<&str> {
        let of_queue = self.0.iter().filter(|grant| {
            grant.right == right && !name::is_dlq(queue) && matches(&grant.queues, queue)
        });
        of_queue.filter_map(|grant| grant.groups.as_deref()).collect()
    }

    /// Returns whether they grant `right` for at least one queue.
    #[must_use]
    pub fn allow_somewhere(&self, right: Right) -> bool {
        self.0.iter().any(|grant| grant.groups.is_none() && grant.right.includes(right))
    }

    /// Whether they allow anything for a queue. `monitor` does not count, so that it allows only
    /// the requests that name it.
    #[must_use]
    pub fn allow_any(&self, queue: &str) -> bool {
        match queue.ends_with(DLQ_SUFFIX) {
            true => self.allow(Right::Check, queue),
            false => self
                .0
                .iter()
                .any(|grant| grant.right != Right::Monitor && matches(&grant.queues, queue)),
        }
    }
}

/// Whether a pattern can match any valid name.
fn is_pattern(pattern: &str) -> bool {
    name::is_valid(&pattern.replace('*', "x"))
}

/// Whether a name matches a pattern, in which `*` stands for any characters, or none.
fn matches(pattern: &str, name: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == name };
    let Some(mut name) = name.strip_prefix(start) else { return false };
    let Some((middle, end)) = rest.rsplit_once('*') else { return name.ends_with(rest) };
    // Matching each part as early as possible leaves most text for the later parts.
    for part in middle.split('*') {
        let Some(at) = name.find(part) else { return false };
        name = &name[at + part.len()..];
    }
    name.ends_with(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn right(right: &str, queues: &str) -> wire::TokenRight {
        wire::TokenRight { right: right.to_owned(), queues: queues.to_owned() }
    }

    #[test]
    fn a_star_in_a_pattern_matches_any_characters() {
        for (pattern, names, others) in [
            ("orders", &["orders"][..], &["order", "orders.eu", ""][..]),
            ("orders.*", &["orders.eu", "orders.eu.west"], &["orders", "my.orders.eu"]),
            ("*", &["orders", "a"], &[]),
            ("*.eu", &["orders.eu", "a.eu.eu"], &["orders.eu.west", "eu"]),
            ("a*b*c", &["abc", "a-b-c", "abcbc", "aXbYbZc"], &["ab", "acb", "abcd"]),
            ("ab*ba", &["abba", "ab-ba"], &["aba"]),
            ("*a*a*", &["aa", "banana"], &["a", "b"]),
        ] {
            for name in names {
                assert!(matches(pattern, name), "{pattern} {name}");
            }
            for name in others {
                assert!(!matches(pattern, name), "{pattern} {name}");
            }
        }
    }

    #[test]
    fn a_grant_covers_matching_queues_and_their_dead_letters() {
        let grants = Grants::parse(&[
            right("publish", "orders.*"),
            right("look", "orders.eu"),
            right("manage", "jobs"),
        ])
        .expect("rights");
        for (asked, queue, allowed) in [
            (Right::Publish, "orders.eu", true),
            (Right::Publish, "orders", false),
            (Right::Consume, "orders.eu", false),
            (Right::Look, "orders.eu", true),
            (Right::Look, "orders.eu.dlq", true),
            (Right::Consume, "orders.eu.dlq", false),
            (Right::Publish, "orders.eu.dlq", false),
            (Right::Look, "jobs", true),
            (Right::Publish, "jobs", false),
            (Right::Look, "jobs.dlq", true),
            (Right::Consume, "jobs.dlq", true),
            (Right::Admin, "jobs", false),
        ] {
            assert_eq!(grants.allow(asked, queue), allowed, "{asked:?} {queue}");
        }

        for (queue, allowed) in [
            ("orders.us", true),
            ("orders.us.dlq", false),
            ("orders.eu.dlq", true),
            ("jobs.dlq", true),
            ("other", false),
        ] {
            assert_eq!(grants.allow_any(queue), allowed, "{queue}");
        }

        let admin = Grants::parse(&[right("admin", "")]).expect("a right");
        assert!(Right::ALL.into_iter().all(|right| admin.allow(right, "orders")
            && admin.allow(right, "orders.dlq")
            && admin.allow(right, "")));
    }

    #[test]
    fn monitor_implies_nothing_else_and_is_implied_by_look() {
        let monitor = Grants::parse(&[right("monitor", "orders")]).expect("a right");
        for queue in ["orders", "orders.dlq"] {
            for asked in Right::ALL {
                assert_eq!(monitor.allow(asked, queue), asked == Right::Monitor, "{asked:?}");
            }
            assert!(!monitor.allow_any(queue));
        }

        for wider in [right("look", "orders"), right("manage", "orders:billing")] {
            let grants = Grants::parse(&[wider]).expect("a right");
            assert!(grants.allow(Right::Monitor, "orders.dlq"));
        }
    }

    #[test]
    fn invalid_permissions_are_refused_with_the_reason() {
        for (given, says) in [
            (vec![], "no permissions"),
            (vec![right("read", "orders")], "`read`; expected one of publish, consume"),
            (vec![right("publish", "")], "`` is neither the name of a queue"),
            (vec![right("publish", "my orders")], "`my orders`"),
            (vec![right("publish", "_*")], "`_*`"),
            (vec![right("admin", "orders")], "use `manage` for specific queues"),
            (vec![right("consume", "orders.dlq")], "grant the permission `manage` for `orders`"),
            (vec![right("look", "*.dlq")], "grant the permission `look` for `*`"),
            (
                vec![right("consume", "orders.dlq:billing")],
                "grant the permission `manage` for `orders`",
            ),
            (vec![right("look", "orders:billing")], "can be limited to a group"),
            (vec![right("admin", "*:billing")], "use `manage` for specific queues"),
            (vec![right("consume", "orders:")], "`` is neither the name of a group"),
            (
                vec![right("consume", "orders: billing")],
                "` billing` is neither the name of a group",
            ),
            (vec![right("consume", "orders:a:b")], "`a:b` is neither the name of a group"),
            (vec![right("consume", ":billing")], "`` is neither the name of a queue"),
        ] {
            let error = Grants::parse(&given).expect_err("a refusal");
            assert!(error.message.contains(says), "{}", error.message);
        }
    }
}
