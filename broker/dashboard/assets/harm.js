// Shows the harms for which the broker refuses a change, and lets the visitor accept them.

import { Problem, send } from "./api.js";
import { agreed } from "./confirm.js";

/**
 * Sends a request. If the broker refuses it as harmful, asks the visitor and forces it.
 * @param {string} method
 * @param {string} path
 * @param {object} body
 * @param {string} command The equivalent CLI command.
 * @returns {Promise<unknown>} The response, or undefined if the visitor declines.
 */
export async function sendJudged(method, path, body, command) {
  /** @param {unknown} problem */
  const harmful = (problem) => {
    if (problem instanceof Problem && problem.body.details?.rules) return problem;
    throw problem;
  };
  const first = await send(method, path, body).catch(harmful);
  if (!(first instanceof Problem)) return first;

  if (first.code === "schema-incompatible") {
    if (!(await accepted(first.message, `${command} --force`))) return undefined;
    return send(method, path, { ...body, force: true });
  }
  if (!(await accepted(first.message, `${command} --yes`))) return undefined;

  // Messages may have arrived while the dialog was open.
  const second = await send(method, path, body).catch(harmful);
  if (!(second instanceof Problem)) return second;
  const again = `Nothing was done yet, because the queue has changed meanwhile.\n${second.message}`;
  const isSame = second.message === first.message;
  if (!isSame && !(await accepted(again, `${command} --yes`))) return undefined;
  return send(method, `${path}?force=true`, body);
}

/**
 * Asks whether to make a change despite its harms.
 * @param {string} harms
 * @param {string} command
 * @returns {Promise<boolean>}
 */
export function accepted(harms, command) {
  return agreed(harms, "Change anyway", command, true);
}

/**
 * @typedef {object} Harm
 * @property {string} rule
 * @property {string} path
 * @property {string} message
 * @property {string} help
 * @property {{ client: string, queue: string }[]} clients
 * @property {{ waiting: number, delayed: number, dead: number, copy?: string }[]} messages
 * @property {string[]} schedules
 */

/**
 * Describes a harm in a few lines: its cause, what it affects, and the remedy.
 * @param {Harm} harm
 * @returns {string}
 */
export function describedHarm({ rule, path, message, help, clients, messages, schedules }) {
  const stored = messages.map(({ waiting, delayed, dead, copy }) => {
    const isCounted = waiting + delayed + dead > 0;
    const counts = `${waiting} waiting, ${delayed} delayed, ${dead} dead`;
    return `Messages${copy ? ` in ${copy}` : ""}: ${isCounted ? counts : "an unknown number"}`;
  });
  return [
    `${path}: ${message} [${rule}]`,
    ...clients.map(({ client, queue }) => `Client: ${client} of ${queue}`),
    ...stored,
    ...schedules.map((name) => `Schedule: ${name}`),
    `Instead: ${help}`,
  ].join("\n");
}
