//! The chart: a panel of bars for each load. It brings its own background, so it is readable on a
//! page of any colour.

use crate::brokers::Peer;
use crate::load::{Figure, LOADS};
use crate::report::Column;

const PANEL_WIDTH: usize = 410;
const PANEL_HEIGHT: usize = 128;
const BAR_LENGTH_MAX: f64 = 200.0;

const STYLE: &str = "\
svg { font: 13px system-ui, sans-serif } .bold { font-weight: 600 }
text { fill: #1f2328 } .soft { fill: #59636e } .page { fill: #fff } .ours { fill: #0969da } .peer { fill: #9aa4af }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .soft { fill: #9198a1 } .page { fill: #0d1117 } .ours { fill: #4493f8 } .peer { fill: #656c76 }
}";

pub fn draw(columns: &[Column]) -> String {
    let (width, height) = (2 * PANEL_WIDTH + 20, LOADS.len().div_ceil(2) * PANEL_HEIGHT + 64);
    let panels: String = (0..LOADS.len()).map(|load| panel(columns, load)).collect();
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" role="img">
<title>QWER-Q beside Redis, NATS and RabbitMQ</title>
<style>
{STYLE}
</style>
<rect class="page" width="{width}" height="{height}" rx="8"/>
<text class="bold" x="20" y="28" font-size="16">Messages a second, each synced to disk before it is acknowledged</text>
<text class="soft" x="20" y="48">One core for the server, one publisher, 256 B unless noted. Each panel has its own scale.</text>
{panels}</svg>
"#
    )
}

fn panel(columns: &[Column], load: usize) -> String {
    let figures: Vec<Figure> = columns.iter().map(|column| column.median(load)).collect();
    let length =
        |figure: &Figure| Some(figure.values()[1]).filter(|value| value.is_finite()).unwrap_or(0.0);
    let longest = figures.iter().map(length).fold(f64::MIN_POSITIVE, f64::max);
    let note = if matches!(figures[0], Figure::Latency { .. }) {
        r#"<tspan class="soft" dx="6">(bar: p99, less is better)</tspan>"#
    } else {
        ""
    };
    let (left, top) = (20 + load % 2 * PANEL_WIDTH, 82 + load / 2 * PANEL_HEIGHT);
    let mut svg = format!(
        "<g transform=\"translate({left} {top})\">\n<text><tspan \
         class=\"bold\">{}</tspan>{note}</text>\n",
        LOADS[load].name
    );
    for (row, (Column { peer, .. }, figure)) in columns.iter().zip(&figures).enumerate() {
        let (y, bar) = (10 + row * 22, length(figure) / longest * BAR_LENGTH_MAX);
        let (baseline, end, class) =
            (y + 13, 82.0 + bar, if *peer == Peer::QwerQ { "ours" } else { "peer" });
        svg += &format!(
            r#"<text y="{baseline}">{peer}</text><rect class="{class}" x="76" y="{y}" width="{bar:.1}" height="16"/>"#
        );
        svg += &format!("<text x=\"{end:.1}\" y=\"{baseline}\">{figure}</text>\n");
    }
    svg + "</g>\n"
}
