//! The figures about calls on a queue's page.

use qwerq_broker::quantity::count;
use qwerq_proto::wire;

/// Returns the label and the value of each figure.
pub(super) fn figures(calls: &wire::CallStats) -> Vec<(String, String)> {
    let total = calls.outcomes.iter().map(|it| it.count).sum();
    let mut figures = vec![
        ("Responders".to_owned(), count(calls.responders)),
        ("Total".to_owned(), count(total)),
    ];
    for it in &calls.outcomes {
        let mut label = it.outcome.replace('-', " ");
        if let Some(initial) = label.get_mut(..1) {
            initial.make_ascii_uppercase();
        }
        figures.push((label, count(it.count)));
    }
    for (label, ms) in [("Median", calls.p50_ms), ("99th percentile", calls.p99_ms)] {
        if let Some(ms) = ms {
            figures.push((label.to_owned(), format!("≤ {} ms", count(ms))));
        }
    }
    figures
}
