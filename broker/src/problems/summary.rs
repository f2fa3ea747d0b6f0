//! Problems as the permission `monitor` sees them. A cause can quote keys, lanes, filters and
//! errors, so a summary is built only from a problem's kind and its figures.

use qwerq_proto::wire;

use super::{Finding, Report};

/// Describes a problem without its cause.
pub(crate) fn summary(Finding { queue, problem }: Finding<'_>) -> wire::Trouble {
    let mut report = Report::of_queue(problem.kind(), problem.severity(), &queue.name);
    report.text(": ").highlight(problem.text());
    finish(&mut report)
}

/// Reduces a description to its kind and its queue.
pub(crate) fn without_cause(described: &wire::Trouble) -> wire::Trouble {
    let wire::Trouble { kind, severity, queue, since_ms, .. } = described;
    let mut report = if described.details.contains_key("exists") {
        Report::of_name(kind, severity, queue)
    } else {
        Report::of_queue(kind, severity, queue)
    };
    report.text(": ").highlight(kind.replace('-', " "));
    wire::Trouble { since_ms: *since_ms, ..finish(&mut report) }
}

fn finish(report: &mut Report) -> wire::Trouble {
    report
        .end_title(". ")
        .text("A token with the permission ")
        .name("look")
        .text(" sees the cause.")
        .finish()
}
