// How often a client dials during an outage.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Backoff, type ReconnectOptions } from "../src/backoff.js";
import { isRefusal } from "../src/connect.js";
import { UnavailableError } from "../src/errors.js";

void test("only_the_default_policy_shortens_its_waits_and_only_in_an_outage", (t) => {
  t.mock.method(Math, "random", () => 1);
  const longestMs = (options: ReconnectOptions, isOutage: boolean): number => {
    const backoff = new Backoff(options);
    return Math.max(...Array.from({ length: 20 }, () => backoff.next(false, isOutage) ?? 0));
  };
  assert.equal(longestMs({}, true), 1_000);
  assert.equal(longestMs({}, false), 10_000);
  for (const options of [{ firstMs: 3_000 }, { maxMs: 10_000 }, { attempts: 20 }]) {
    assert.equal(longestMs(options, true), 10_000);
  }
});

void test("a_first_wait_of_zero_stays_zero_after_many_attempts", () => {
  const backoff = new Backoff({ firstMs: 0 });
  const waits = Array.from({ length: 2_000 }, () => backoff.next());
  assert.deepEqual(new Set(waits), new Set([0]));
});

void test("only_a_broker_that_is_ready_can_refuse", () => {
  const system = (code: string): Error => Object.assign(new Error(code), { code });
  const refusals = [
    new UnavailableError("overloaded", ""),
    new Error("the certificate is refused", { cause: system("CERT_HAS_EXPIRED") }),
  ];
  const outages = [
    system("ECONNREFUSED"),
    system("ECONNRESET"),
    new UnavailableError("starting", ""),
    new UnavailableError("draining", ""),
    undefined,
  ];
  assert.ok(refusals.every(isRefusal));
  assert.ok(!outages.some(isRefusal));
});
