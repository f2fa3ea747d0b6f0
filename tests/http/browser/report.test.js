// The page of examples/orders-typescript, with its web server and its reporter. Run by tests/http/browser.rs, which compiles the example.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { test } from "node:test";

import { axeViolations, newPage, screenshot } from "./harness.js";

/** Starts a service, which ends with the test, and waits for its first line. */
async function start(t, name, argument) {
  const child = spawn(process.execPath, [`build/${name}.js`, argument], { cwd: process.env.QWERQ_EXAMPLE, stdio: ["ignore", "pipe", "inherit"] });
  t.after(() => child.kill("SIGKILL"));
  for await (const line of createInterface(child.stdout)) return { child, line };
  assert.fail(`${name} has ended without a word`);
}

test("a_page_follows_a_report_through_a_reload_and_a_crash_of_its_reporter", async (t) => {
  const { page } = await newPage(t, { width: 640, height: 360 });
  const { line } = await start(t, "web", "0");
  const shows = async (text, percent) => {
    await page.getByRole("status").filter({ hasText: text }).waitFor();
    assert.equal(await page.getByRole("progressbar").evaluate((bar) => bar.value), percent);
  };
  await page.goto(line.replace("open ", ""));
  await page.getByRole("button").click();
  await shows("Waiting for a reporter", 0);

  // This one stays at its first day.
  const slow = await start(t, "reporter", "3600000");
  await shows("day 1 of 31", 3);
  await page.reload();
  await shows("day 1 of 31", 3);
  await screenshot(page, "report-progress");

  slow.child.kill("SIGKILL");
  await start(t, "reporter", "0");
  await shows("496 orders, 4910.40 € in all", 100);
  await screenshot(page, "report-result");
  assert.deepEqual(await axeViolations(page), []);

  await page.getByLabel("Month").fill("<b>May</b>");
  await page.getByRole("button").click();
  await shows('No report: "<b>May</b>" is no month', 0);
});
