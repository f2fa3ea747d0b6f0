//! Charts of the broker's history, and the sparklines in tables. The server draws them, so they
//! load with the page.
//!
//! `chart.html` renders a chart, and `assets/chart.js` shows the values under the pointer.

use std::fmt::Write;

use qwerq_broker::quantity::{age, count};
use qwerq_proto::{op, wire};
use serde_json::{Value, json};

use super::frame::ErrorPage;
use super::time::Time;
use super::visit::Visit;

/// The selectable time ranges: query value, label, and length in minutes.
const SPANS: [(&str, &str, u64); 5] = [
    ("15m", "15 min", 15),
    ("1h", "1 h", 60),
    ("6h", "6 h", 360),
    ("24h", "24 h", 1_440),
    ("7d", "7 d", 10_080),
];

/// Approximate maximum number of points per line. Each point aggregates several steps.
const POINTS: usize = 90;

/// Maximum number of marker lines, keeping the newest, and of events in a marker's tooltip.
const MARKS_MAX: usize = 8;

/// Marks closer together than this percentage of the width share a marker line.
const MARK_DISTANCE: f64 = 3.0;

/// The history of one queue, or of all queues, over the selected time range.
pub(super) struct History {
    /// Contiguous runs of points, separated by gaps in the data.
    runs: Vec<Vec<Point>>,
    from_ms: u64,
    to_ms: u64,
    pub(super) marks: Vec<Mark>,
    pub(super) spans: Vec<Span>,
    /// The page's URL, ready to have the `span` parameter appended.
    pub(super) page: String,
}

struct Point {
    at_ms: u64,
    backlog: f64,
    oldest_wait_ms: f64,
    published: f64,
    acked: f64,
    failed: f64,
    /// NaN if no attempt ended.
    handler_ms: f64,
}

/// The events that share one marker line.
pub(super) struct Mark {
    /// The horizontal position, in percent.
    pub(super) x: String,
    /// The time of the first event.
    pub(super) time: Time,
    pub(super) text: String,
    /// The number of further events on this marker, and the first few marks, one per line.
    pub(super) others: usize,
    pub(super) others_text: String,
}

pub(super) struct Span {
    pub(super) value: &'static str,
    pub(super) text: &'static str,
    pub(super) is_current: bool,
}

/// The view model of `chart.html`.
pub(super) struct Chart {
    pub(super) title: &'static str,
    /// The value at the upper edge.
    pub(super) top: String,
    pub(super) lines: Vec<Line>,
    /// A JSON array with, for each point, its position in percent, its time, and its value in each
    /// series.
    pub(super) points: String,
}

pub(super) struct Line {
    pub(super) name: &'static str,
    pub(super) class: &'static str,
    pub(super) path: String,
    pub(super) newest: String,
}

/// A data series: its name, its CSS class, and a function that reads its value from a point.
type Series = (&'static str, &'static str, fn(&Point) -> f64);

impl History {
    /// Fetches the history of `queue`, or the totals of all queues if it is empty. An unknown
    /// `span` defaults to one hour.
    pub(super) async fn of(
        visit: &mut Visit,
        queue: &str,
        span: &str,
    ) -> Result<History, ErrorPage> {
        let (chosen, _, minutes) =
            SPANS.into_iter().find(|(value, ..)| *value == span).unwrap_or(SPANS[1]);
        let history = visit
            .ask(op::History, &wire::History { queue: queue.to_owned(), span_ms: minutes * 60_000 })
            .await?;
        let spans =
            SPANS.map(|(value, text, _)| Span { value, text, is_current: value == chosen }).into();
        Ok(History { spans, ..History::new(&history, queue.is_empty()) })
    }

    /// Returns the history of a queue's calls in the last hour.
    pub(super) fn of_calls(visit: &Visit, queue: &str) -> History {
        let metrics = visit.broker().metrics();
        History::new(&metrics.queue_calls.history(queue, metrics.uptime()), false)
    }

    /// Builds the points and markers. The chart starts at the first sample, so that a short history
    /// still fills its width.
    fn new(history: &wire::HistoryResponse, names_queues: bool) -> History {
        let wire::HistoryResponse { step_ms, steps, marks } = history;
        let runs = steps.chunk_by(|a, b| b.at_ms.abs_diff(a.at_ms) < 2 * step_ms);
        let runs: Vec<Vec<Point>> = runs
            .map(|run| {
                run.rchunks(steps.len().div_ceil(POINTS))
                    .rev()
                    .map(|steps| Point::of(steps, *step_ms))
                    .collect()
            })
            .collect();
        let times = || {
            runs.iter()
                .flatten()
                .map(|point| point.at_ms)
                .chain(marks.iter().map(|mark| mark.at_ms))
        };
        let from_ms = times().min().unwrap_or(0);
        let to_ms = times().max().unwrap_or(0);
        let mut history = History {
            runs,
            from_ms,
            to_ms,
            marks: Vec::new(),
            spans: Vec::new(),
            page: "?".to_owned(),
        };
        let named = |mark: &wire::HistoryMark, text: &str| {
            if names_queues && !mark.queue.is_empty() {
                format!("{}: {text}", mark.queue)
            } else {
                text.to_owned()
            }
        };
        let mut rest = &marks[..];
        while let [first, later @ ..] = rest {
            let x = history.x(first.at_ms);
            let others =
                later.iter().take_while(|mark| history.x(mark.at_ms) < x + MARK_DISTANCE).count();
            let on_line = &rest[..=others];
            let texts = on_line.iter().take(MARKS_MAX).map(|mark| named(mark, &mark.text));
            history.marks.push(Mark {
                x: format!("{x:.2}"),
                time: Time::short(first.at_ms),
                text: named(first, first_event(first)),
                others: others + on_line.iter().map(|mark| mark.more as usize).sum::<usize>(),
                others_text: texts.collect::<Vec<_>>().join("\n"),
            });
            rest = &later[others..];
        }
        history.marks.drain(..history.marks.len().saturating_sub(MARKS_MAX));
        history
    }

    pub(super) fn on_page(self, page: String) -> History {
        History { page, ..self }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// The times at the left edge, in the middle, and at the right edge.
    pub(super) fn axis(&self) -> [Time; 3] {
        Time::axis([self.from_ms, self.from_ms.midpoint(self.to_ms), self.to_ms])
    }

    pub(super) fn rates(&self) -> Chart {
        let series: [Series; 3] = [
            ("in", "soft", |point| point.published),
            ("out", "accent", |point| point.acked),
            ("failed", "bad", |point| point.failed),
        ];
        self.chart("Messages /s", &series, round_up, rate)
    }

    /// Returns the chart of a history of calls.
    pub(super) fn calls(&self) -> Chart {
        let series: [Series; 2] = [
            ("all", "accent", |point| point.published * 60.0),
            ("failed", "bad", |point| point.failed * 60.0),
        ];
        self.chart("Calls per minute", &series, round_up, |calls| count(whole(calls)))
    }

    pub(super) fn backlog(&self) -> Chart {
        self.chart("Backlog", &[("", "accent", |point| point.backlog)], round_up, |messages| {
            count(whole(messages))
        })
    }

    pub(super) fn oldest_wait(&self) -> Chart {
        let top = |ms: f64| {
            let unit = [86_400_000.0, 3_600_000.0, 60_000.0]
                .into_iter()
                .find(|unit| ms >= *unit)
                .unwrap_or(1_000.0);
            (ms / unit).ceil().max(1.0) * unit
        };
        self.chart("Oldest wait", &[("", "accent", |point| point.oldest_wait_ms)], top, |ms| {
            age(whole(ms))
        })
    }

    /// Returns the handler time chart, or `None` if no attempt ended in this time range.
    pub(super) fn handler_time(&self) -> Option<Chart> {
        self.durations("Handler time")
    }

    /// Returns the chart of the mean duration of attempts or calls, if any have ended.
    pub(super) fn durations(&self, title: &'static str) -> Option<Chart> {
        let words = |ms: f64| handler_time((!ms.is_nan()).then(|| whole(ms)));
        let has_times = self.runs.iter().flatten().any(|point| !point.handler_ms.is_nan());
        has_times.then(|| {
            self.chart(title, &[("", "accent", |point| point.handler_ms)], round_up, words)
        })
    }

    fn chart(
        &self,
        title: &'static str,
        series: &[Series],
        top: fn(f64) -> f64,
        words: fn(f64) -> String,
    ) -> Chart {
        let points = || self.runs.iter().flatten();
        let top = top(points()
            .flat_map(|point| series.iter().map(move |(.., of)| of(point)))
            .fold(0.0, f64::max));

        let mut lines = Vec::new();
        for &(name, class, value) in series {
            let newest = points().last().map(value).map(words).unwrap_or_default();
            lines.push(Line { name, class, path: self.series_path(value, top), newest });
        }

        let mut readings = Vec::new();
        for point in points() {
            let values: Vec<_> = series.iter().map(|(.., of)| words(of(point))).collect();
            readings.push(json!([
                (self.x(point.at_ms) * 10.0).round() / 10.0,
                point.at_ms,
                values
            ]));
        }

        Chart { title, top: words(top), lines, points: Value::Array(readings).to_string() }
    }

    /// Returns the SVG path of one series, scaled so that `top` is the upper edge.
    fn series_path(&self, value: fn(&Point) -> f64, top: f64) -> String {
        let mut drawn = String::new();
        for run in &self.runs {
            let known = run.iter().filter(|point| !value(point).is_nan());
            drawn.push_str(&path(known.map(|point| (self.x(point.at_ms), value(point) / top))));
        }
        drawn
    }

    /// Returns the position of a time, as a percentage of the width.
    fn x(&self, at_ms: u64) -> f64 {
        100.0 - 100.0 * real(self.to_ms - at_ms) / real((self.to_ms - self.from_ms).max(1))
    }
}

impl Point {
    fn of(steps: &[wire::HistoryStep], step_ms: u64) -> Point {
        let most =
            |of: fn(&wire::HistoryStep) -> u64| real(steps.iter().map(of).max().unwrap_or(0));
        let seconds = real((steps.len() as u64 * step_ms).max(1)) / 1_000.0;
        let rate = |of: fn(&wire::HistoryStep) -> u64| {
            steps.iter().map(|step| real(of(step))).sum::<f64>() / seconds
        };
        let attempts = |step: &wire::HistoryStep| real(step.acked + step.failed);
        let handler_ms: f64 =
            steps.iter().map(|step| real(step.handler_ms()) * attempts(step)).sum();
        Point {
            at_ms: steps.last().map_or(0, |step| step.at_ms),
            backlog: most(|step| step.backlog),
            oldest_wait_ms: most(|step| step.oldest_wait_ms),
            published: rate(|step| step.published),
            acked: rate(|step| step.acked),
            failed: rate(|step| step.failed),
            handler_ms: handler_ms / steps.iter().map(attempts).sum::<f64>(),
        }
    }
}

/// Returns a mark's text without its count of similar events, which the legend adds to its own.
fn first_event(mark: &wire::HistoryMark) -> &str {
    let split = mark.text.rsplit_once(", and ").filter(|_| mark.more > 0);
    split.map_or(&mark.text, |(event, _)| event)
}

/// Returns a sparkline path of each queue's backlog over the last hour. A path is empty if the
/// broker has no history for the queue.
pub(super) async fn trends(visit: &Visit, queues: Vec<String>) -> Vec<String> {
    let backlogs = visit.broker().backlog_trends(visit.caller(), queues).await;
    backlogs.iter().map(|values| trend(values)).collect()
}

/// Returns the path of a sparkline, which is empty without values. Fewer than ten messages do not
/// fill the height, so that a healthy queue looks flat.
pub(super) fn trend(values: &[u64]) -> String {
    let top = real(values.iter().copied().max().unwrap_or(0).max(10));
    let last = real((values.len() as u64).max(2) - 1);
    path((0..).zip(values).map(|(at, value)| (100.0 * real(at) / last, real(*value) / top)))
}

/// Returns an SVG path in a 100 × 100 box. Each point is a position in percent and a height from 0
/// to 1.
fn path(points: impl Iterator<Item = (f64, f64)>) -> String {
    let mut path = String::new();
    for (x, height) in points {
        // The zero-length segment makes a single point visible as a dot.
        let (before, after) = if path.is_empty() { ("M", "h0") } else { ("L", "") };
        write!(path, "{before}{x:.1} {:.1}{after}", 100.0 - 100.0 * height)
            .expect("a string takes all");
    }
    path
}

/// Returns a round number somewhat above `value`, and at least 1.
fn round_up(value: f64) -> f64 {
    let value = value * 1.15;
    let power = 10_f64.powf(value.max(1.0).log10().floor());
    let steps: &[f64] =
        if power > 1.0 { &[1.0, 1.5, 2.0, 3.0, 4.0, 6.0, 8.0] } else { &[1.0, 2.0, 4.0, 6.0, 8.0] };
    steps.iter().map(|step| step * power).find(|top| *top >= value).unwrap_or(10.0 * power)
}

/// Formats a handler's time per message.
pub(super) fn handler_time(ms: Option<u64>) -> String {
    match ms {
        None => "–".to_owned(),
        Some(0) => "under 1 ms".to_owned(),
        Some(ms @ ..1_000) => format!("{ms} ms"),
        Some(ms @ ..10_000) => format!("{:.1} s", real(ms) / 1_000.0),
        Some(ms) => age(ms),
    }
}

/// Formats a rate. Keep in sync with `assets/live.js`.
fn rate(value: f64) -> String {
    if value > 0.0 && value < 9.95 { format!("{value:.1}") } else { count(whole(value)) }
}

#[expect(clippy::cast_precision_loss, reason = "a picture needs no 64 bits")]
fn real(value: u64) -> f64 {
    value as f64
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the values were such numbers"
)]
fn whole(value: f64) -> u64 {
    value.round() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_legend_counts_further_events_once() {
        let text = "lost a worker, and 2 more within a minute".to_owned();
        let mark = wire::HistoryMark { text, more: 2, ..wire::HistoryMark::default() };
        let response = wire::HistoryResponse { marks: vec![mark; 2], ..Default::default() };
        let legend = &History::new(&response, true).marks[0];
        assert_eq!((&*legend.text, legend.others), ("lost a worker", 5));
    }

    #[test]
    fn missing_steps_leave_a_gap_and_nearby_marks_share_a_line() {
        let step = |at_s: u64, published| wire::HistoryStep {
            at_ms: at_s * 1_000,
            published,
            ..wire::HistoryStep::default()
        };
        let mark =
            |at_s: u64| wire::HistoryMark { at_ms: at_s * 1_000, ..wire::HistoryMark::default() };
        let steps = vec![step(10, 0), step(20, 20), step(110, 10)];
        let marks = vec![mark(60), mark(61), mark(100)];
        let history = History::new(&wire::HistoryResponse { step_ms: 10_000, steps, marks }, true);
        let rates = history.rates();
        assert_eq!(
            (&*rates.top, &*rates.lines[0].path, &*rates.lines[0].newest),
            ("4.0", "M0.0 100.0h0L10.0 50.0M100.0 75.0h0", "1.0")
        );

        let marks: Vec<_> = history.marks.iter().map(|mark| (&*mark.x, mark.others)).collect();
        assert_eq!(marks, [("50.00", 1), ("90.00", 0)]);
        assert!(
            History::new(&wire::HistoryResponse::default(), true).backlog().lines[0]
                .path
                .is_empty()
        );
    }
}
