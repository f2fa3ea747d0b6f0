// The publish page: a message as typed inputs or as JSON, checked by the broker before it is sent.

import { send } from "./api.js";
import { commandOf, flag, showCommand } from "./command.js";
import { exactText } from "./drafts.js";
import { Verbatim, encoded, json, objectOf } from "./json.js";
import { MessageForm } from "./message-form.js";
import { once } from "./once.js";
import { write } from "./page.js";
import { membersOf } from "./values.js";

export function startPublishing() {
  const page = document.getElementById("publish");
  if (page) new Publishing(page);
}

class Publishing {
  #page;
  #queue;
  #form = null;
  #json;
  #output;
  /** The last message whose publish has not succeeded, and its idempotency key. */
  #unconfirmed = null;

  constructor(page) {
    this.#page = page;
    this.#queue = encodeURIComponent(page.dataset.queue);
    this.#json = page.querySelector("#json");
    this.#output = page.querySelector("output");
    const fields = page.querySelector("#fields");
    if (page.dataset.type) {
      this.#form = new MessageForm(fields, page.dataset.type);
      page.addEventListener("change", (event) => event.target.name === "mode" && this.#switched(event.target.value));
    }
    page.querySelector("#check").addEventListener("click", () => this.#run((begin) => this.#check(begin)));
    page.addEventListener("submit", (event) => {
      event.preventDefault();
      this.#run((begin) => this.#publish(begin));
    });
    page.querySelector("#add-header").addEventListener("click", () => this.#addHeader());
    page.querySelector("#headers").addEventListener("click", (event) => {
      if (!event.target.closest("button[data-remove]")) return;
      event.target.closest("li").remove();
      page.querySelector("#add-header").focus();
    });
    for (const button of page.querySelectorAll("button")) button.disabled = false;
  }

  get #usesForm() {
    return this.#form !== null && this.#page.querySelector("[name=mode]:checked").value === "form";
  }

  /** Copies the message to the other view. If it cannot be converted, the current view stays. */
  #switched(to) {
    this.#say("");
    const back = () => (this.#page.querySelector(`[name=mode][value=${to === "json" ? "form" : "json"}]`).checked = true);
    if (to === "json") {
      const read = this.#form.read();
      if (read.error) return back();
      this.#json.value = JSON.stringify(read.value, null, 2);
    } else {
      try {
        this.#form.write(json(this.#json.value || "{}"));
      } catch (error) {
        back();
        return this.#say(`The form cannot show this: ${error.message}.`, "bad");
      }
    }
    this.#page.querySelector("#fields").hidden = to === "json";
    this.#page.querySelector("#json-view").hidden = to !== "json";
  }

  /** Returns the message body, or shows an error and returns undefined. */
  #body() {
    if (this.#usesForm) {
      const read = this.#form.read();
      if (read.error) this.#say("A field has an invalid value.", "bad");
      return read.value;
    }
    this.#json.removeAttribute("aria-invalid");
    try {
      return new Verbatim(this.#json.value);
    } catch (error) {
      this.#json.setAttribute("aria-invalid", "true");
      this.#json.focus();
      this.#say(`This is not JSON: ${error.message}.`, "bad");
      return undefined;
    }
  }

  #run(action) {
    once("publish", { buttons: [...this.#page.querySelectorAll(".send button")] }, (begin) => action(begin).catch((problem) => this.#refused(problem)));
  }

  async #check(begin) {
    const content = this.#content();
    if (content === undefined) return;
    this.#showCommand(content);
    await begin();
    if (this.#form) await send("POST", `/api/v1/schemas/${this.#queue}/validate`, content, { onlyReads: true });
    const verdict = this.#form ? "The contract accepts it." : "There is no contract to check it against.";
    this.#say(`${verdict} Nothing was sent.`, "good");
  }

  async #publish(begin) {
    const content = this.#content();
    if (content === undefined) return;
    this.#showCommand(content);
    const message = { ...content, ...(await this.#envelope()) };
    await begin();
    const headers = { "idempotency-key": this.#keyOf(encoded(message)) };
    const path = `/api/v1/queues/${this.#queue}/messages`;
    const answer = await send("POST", path, message, { headers }).catch((problem) => {
      // The queue has no room for the page's own key.
      if (problem.code === "dedup-full" && !message.idempotency_key) return send("POST", path, message);
      throw problem;
    });
    this.#unconfirmed = null;
    this.#say(receipt(answer), answer.dead_lettered ? "bad" : "good");
  }

  /** Returns the key with which a message is stored once, although it is sent again after a lost response. */
  #keyOf(message) {
    if (this.#unconfirmed?.message !== message) this.#unconfirmed = { message, key: `dashboard-${crypto.getRandomValues(new BigUint64Array(2)).join("-")}` };
    return this.#unconfirmed.key;
  }

  #showCommand({ body, payload_text }) {
    const flags = this.#headers().map(([name, value]) => flag("--header", `${name}=${value}`));
    showCommand(this.#page, commandOf(this.#page) + flags.join("") + flag("--body", payload_text ?? encoded(body)));
  }

  /** Returns `{ body }` if the queue has a contract, and otherwise `{ payload_text }`. */
  #content() {
    if (this.#form) {
      const body = this.#body();
      return body === undefined ? undefined : { body };
    }
    return { payload_text: exactText(this.#json) };
  }

  async #envelope() {
    const headers = this.#headers();
    const members = await membersOf([...this.#page.querySelectorAll("[data-envelope]")].filter((control) => control.value !== ""));
    return headers.length > 0 ? { ...members, headers: objectOf(headers) } : members;
  }

  /** Returns the name and value of each header. The broker refuses a name that appears twice. */
  #headers() {
    return [...this.#page.querySelectorAll("#headers > li")].map((item) => [...item.querySelectorAll("input")].map((input) => input.value));
  }

  #addHeader() {
    const item = document.getElementById("header-row").content.firstElementChild.cloneNode(true);
    this.#page.querySelector("#headers").append(item);
    item.querySelector("input").focus();
  }

  #refused(problem) {
    const path = problem.body?.details?.path ?? "";
    if (path !== "" && this.#usesForm && this.#form.showError(path, problem.message)) {
      this.#say(`Not sent: ${path} breaks the contract.`, "bad");
    } else {
      if (path !== "") this.#json.setAttribute("aria-invalid", "true");
      this.#say(problem.message ?? String(problem), "bad");
    }
  }

  #say(text, kind = "good") {
    this.#output.dataset.kind = kind;
    write(this.#output, text);
  }
}

/** Describes the result of a publish. */
function receipt({ id, seq, duplicate, replaced, durability, dead_lettered }) {
  if (duplicate) return `A duplicate: ${id} was published with this key before. Nothing was stored.`;
  if (dead_lettered) return `It breaks the contract and went to the dead letters: ${dead_lettered.detail}`;
  if (replaced) return `Published ${id} in place of the delayed message with this key, durable by ${durability}.`;
  if (seq === null || seq === undefined) return `Published ${id}, delayed, durable by ${durability}.`;
  return `Published as ${seq}, id ${id}, durable by ${durability}.`;
}
