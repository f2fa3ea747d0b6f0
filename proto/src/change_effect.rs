//! Describes the reply to CHANGE_PREVIEW for users.

use crate::wire;

fn messages(count: u64, kind: &str) -> String {
    format!("{count} {kind}message{}", if count == 1 { "" } else { "s" })
}

/// Describes the messages affected by new filters, one sentence per nonzero count.
#[must_use]
pub fn of_filters(effect: &wire::ChangeEffect) -> Vec<String> {
    let losses = effect.losses.iter().filter(|loss| loss.filtered > 0);
    let taken = losses.map(|loss| {
        format!(
            "the new filter takes {} from group {}",
            messages(loss.filtered, "waiting "),
            loss.group
        )
    });
    let unmatched = format!(
        "no group matches {}, which the queue keeps among its dead letters",
        messages(effect.unmatched, "waiting ")
    );
    taken.chain((effect.unmatched > 0).then_some(unmatched)).collect()
}

/// Describes the messages removed by new limits, one sentence per nonzero count.
#[must_use]
pub fn of_limits(effect: &wire::ChangeEffect) -> Vec<String> {
    let removed = (effect.removed > 0)
        .then(|| format!("the new limits remove {}", messages(effect.removed, "stored ")));
    let losses = effect.losses.iter().filter(|loss| loss.removed > 0);
    removed
        .into_iter()
        .chain(losses.map(|loss| {
            format!("group {} loses {} as a result", loss.group, messages(loss.removed, "waiting "))
        }))
        .collect()
}

/// Describes the backlog that would make a stream refuse publishes, now or soon.
#[must_use]
pub fn of_backlog(effect: &wire::ChangeEffect) -> Option<String> {
    let percent = Some(effect.fill_percent).filter(|percent| *percent > 0)?;
    let fill =
        format!("unsettled messages will take {percent}% of the limit at which publishes fail");
    Some(match effect.slowest_group.as_str() {
        "" => fill,
        group => format!("{fill}, and the slowest group is {group}"),
    })
}
