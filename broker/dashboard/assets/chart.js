// Shows a chart's values at the time under the pointer. The server draws the chart (dashboard/chart.rs).

import { local } from "./times.js";

export function startCharts() {
  document.addEventListener("pointermove", (event) => {
    const plot = event.target.closest?.(".plot");
    if (!plot) return;
    const { left, width } = plot.getBoundingClientRect();
    show(plot, (100 * (event.clientX - left)) / width);
  });
  document.addEventListener("pointerout", (event) => {
    const plot = event.target.closest?.(".plot");
    if (plot) show(plot, null);
  });
}

/** Shows the values at `x`, a percentage of the width, or the newest values if `x` is null. */
function show(plot, x) {
  const chart = plot.closest(".chart");
  const distance = ([place]) => Math.abs(place - (x ?? 100));
  const [place, at, values] = JSON.parse(chart.dataset.points).reduce((nearest, point) => (distance(point) < distance(nearest) ? point : nearest));
  chart.querySelectorAll("[data-value]").forEach((value, line) => (value.textContent = values[line]));
  chart.querySelector("[data-when]").textContent = x === null ? "" : `at ${local(new Date(at), true)}`;
  for (const end of ["x1", "x2"]) plot.querySelector(".cursor").setAttribute(end, `${place}%`);
}
