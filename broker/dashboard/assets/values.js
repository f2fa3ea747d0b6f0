// Turns the fields of a form into the members of a request. The broker parses each field that has
// a data-type (form_value.rs), so that its rules have no second copy here.

import { queueOfPage, send } from "./api.js";
import { exactText } from "./drafts.js";
import { json, messageOf } from "./json.js";

/** @typedef {HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement} Control */

/**
 * Returns the members for these controls. The first invalid one gets the focus, and is named in
 * the error.
 * @param {Control[]} controls
 * @returns {Promise<Record<string, unknown>>}
 */
export async function membersOf(controls) {
  const fields = controls.map((control) => ({ control, text: textOf(control) }));
  /** @type {Record<string, unknown>} */
  const members = {};
  for (const { control, text } of fields) {
    try {
      Object.assign(members, await parsed(control.dataset.type, control.name, text));
    } catch (error) {
      control.focus();
      const { key } = control.dataset;
      if (key && error instanceof Error) error.message = `\`${key}\`: ${error.message}`;
      throw error;
    }
  }
  return members;
}

/**
 * Returns the text of a control. Spaces around a typed value do not belong to it.
 * @param {Control} control
 */
export function textOf(control) {
  return control.dataset.type ? control.value.trim() : exactText(control);
}

/**
 * Returns the member for a payload that was written on a page without a contract. If the queue has
 * got one since, the text is its message in JSON.
 * @param {string} text
 */
export async function untypedPayload(text) {
  if (!(await queueOfPage())?.contract) return { payload_text: text };
  try {
    return { body: messageOf(text) };
  } catch (cause) {
    throw new Error("The queue has a contract now, so write its message in JSON.", { cause });
  }
}

/**
 * Returns the milliseconds between two messages at a rate such as `10/s`. Throws if it is invalid.
 * @param {string} text
 */
export async function intervalMs(text) {
  const { count, span_ms: spanMs } = await send("GET", address("rate", "", text));
  return spanMs / count;
}

/**
 * @param {string | undefined} kind
 * @param {string} name
 * @param {string} text
 */
async function parsed(kind, name, text) {
  if (name === "payload_text") return untypedPayload(text);
  if (kind === undefined) return { [name]: text };
  if (kind === "json") return { [name]: messageOf(text) };
  return send("GET", address(kind, name, text), undefined, { parse: json });
}

/**
 * @param {string} kind
 * @param {string} name
 * @param {string} text
 */
function address(kind, name, text) {
  return `/form-value?${new URLSearchParams({ kind, name, text })}`;
}
