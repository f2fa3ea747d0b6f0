// Shows the times of a page in the browser's zone. The server writes them in UTC (dashboard/time.rs), which stays in their title.

const two = (number) => String(number).padStart(2, "0");
const day = (date) => `${date.getFullYear()}-${two(date.getMonth() + 1)}-${two(date.getDate())}`;

/** Formats a local time. The short form omits the seconds, and the date if it is today. */
export function local(date, isShort) {
  const minute = `${two(date.getHours())}:${two(date.getMinutes())}`;
  if (!isShort) return `${day(date)} ${minute}:${two(date.getSeconds())}`;
  return day(date) === day(new Date()) ? minute : `${day(date)} ${minute}`;
}

export function localize(root) {
  for (const time of root.querySelectorAll("time[datetime]")) {
    const date = new Date(time.dateTime);
    if (!Number.isNaN(date.getTime())) time.textContent = local(date, time.hasAttribute("data-short"));
  }
  for (const sequence of root.querySelectorAll(".axis, .marks")) localizeSequence(sequence);
  for (const zone of root.querySelectorAll("[data-zone]")) zone.textContent = Intl.DateTimeFormat().resolvedOptions().timeZone;
}

/** In a chart's axis or legend, a time has a date only where the day changes, starting from today. */
function localizeSequence(sequence) {
  let previous = new Date();
  for (const time of sequence.querySelectorAll("time")) {
    const date = new Date(time.dateTime);
    const clock = local(date, time.hasAttribute("data-short")).split(" ").at(-1);
    time.textContent = day(date) === day(previous) ? clock : `${day(date)} ${clock}`;
    previous = date;
  }
}
