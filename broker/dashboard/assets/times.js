// Shows the times of a page in the browser's zone. The server writes them in UTC (dashboard/time.rs), which stays in their title.

const two = (number) => String(number).padStart(2, "0");
const day = (date) => `${date.getFullYear()}-${two(date.getMonth() + 1)}-${two(date.getDate())}`;

/** A short time is to the minute, and has a date only if that is not today's. */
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
  for (const zone of root.querySelectorAll("[data-zone]")) zone.textContent = Intl.DateTimeFormat().resolvedOptions().timeZone;
}
