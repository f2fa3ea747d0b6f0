// The publish page: a message as typed inputs or as JSON, checked by the broker before it is sent.

import { send } from "./api.js";
import { commandOf, flag, showCommand } from "./command.js";
import { exactText } from "./drafts.js";
import { encoded, json, messageOf, objectOf } from "./json.js";
import { MessageForm } from "./message-form.js";
import { once } from "./once.js";
import { write } from "./page.js";
import { storeDraft, storedDraft } from "./publish-draft.js";
import { membersOf, untypedPayload } from "./values.js";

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
  /** Whether the page has input that was not published. */
  #isDraft = false;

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
    page.querySelector("#add-header").addEventListener("click", () => this.#addHeader().focus());
    page.querySelector("#headers").addEventListener("click", (event) => {
      if (!event.target.closest("button[data-remove]")) return;
      event.target.closest("li").remove();
      page.querySelector("#add-header").focus();
    });
    page.addEventListener("input", () => (this.#isDraft = true));
    // Some browsers leave a page without `beforeunload`.
    addEventListener("pagehide", () => this.#storeDraft());
    addEventListener("beforeunload", (event) => this.#storeDraft() || event.preventDefault());
    this.#restoreDraft();
    for (const button of page.querySelectorAll("button")) button.disabled = false;
  }

  /** Stores the input, unless it was published. Returns false if leaving the page would lose it. */
  #storeDraft() {
    if (!this.#isDraft) return storeDraft(this.#queue, null);
    const usesForm = this.#usesForm;
    const read = usesForm ? this.#form.read() : null;
    if (read?.error) return false;
    const text = read ? JSON.stringify(read.value, null, 2) : exactText(this.#json);
    const envelope = Object.fromEntries(this.#envelopeControls().map(({ name, value }) => [name, value]));
    return storeDraft(this.#queue, { text, usesForm, envelope, headers: this.#headers(), unconfirmed: this.#unconfirmed });
  }

  #restoreDraft() {
    const draft = storedDraft(this.#queue);
    if (!draft) return;
    [this.#isDraft, this.#unconfirmed] = [true, draft.unconfirmed];
    for (const control of this.#envelopeControls()) control.value = draft.envelope[control.name] ?? "";
    for (const [name, value] of draft.headers) this.#addHeader(name, value);
    this.#json.value = draft.text;
    this.#json.toggleAttribute("data-crlf", draft.text.includes("\r\n"));
    if (!this.#form) return;
    // The JSON view stays if the contract has changed, so that the form cannot show the message.
    this.#show("json");
    if (draft.usesForm) this.#switched("form");
  }

  get #usesForm() {
    return this.#form !== null && this.#page.querySelector("[name=mode]:checked").value === "form";
  }

  /** Copies the message to the other view. If it cannot be converted, the current view stays. */
  #switched(to) {
    this.#say("");
    const back = () => this.#show(to === "json" ? "form" : "json");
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
    this.#show(to);
  }

  /** @param {"form" | "json"} view */
  #show(view) {
    this.#page.querySelector(`[name=mode][value=${view}]`).checked = true;
    this.#page.querySelector("#fields").hidden = view === "json";
    this.#page.querySelector("#json-view").hidden = view !== "json";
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
      return messageOf(this.#json.value);
    } catch (error) {
      this.#json.setAttribute("aria-invalid", "true");
      this.#json.focus();
      this.#say(error.message, "bad");
      return undefined;
    }
  }

  #run(action) {
    once("publish", { buttons: [...this.#page.querySelectorAll(".send button")] }, (begin) => action(begin).catch((problem) => this.#refused(problem)));
  }

  async #check(begin) {
    const content = await this.#content();
    if (content === undefined) return;
    this.#showCommand(content);
    await begin();
    if (!content.body) return this.#say("There is no contract to check it against. Nothing was sent.");
    const { violations = [] } = await send("POST", `/api/v1/schemas/${this.#queue}/validate`, content, { onlyReads: true });
    if (violations.length === 0) return this.#say("The contract accepts it. Nothing was sent.");
    const broken = violations.map(({ message }) => message);
    this.#say(["It breaks value rules, which the queue does not enforce. Nothing was sent.", ...broken].join("\n"), "warn");
  }

  async #publish(begin) {
    const content = await this.#content();
    if (content === undefined) return;
    this.#showCommand(content);
    const message = { ...content, ...(await this.#envelope()) };
    await begin();
    this.#isDraft = true;
    const headers = { "idempotency-key": this.#keyOf(encoded(message)) };
    const path = `/api/v1/queues/${this.#queue}/messages`;
    const answer = await send("POST", path, message, { headers }).catch((problem) => {
      // The queue has no room for the page's own key.
      if (problem.code === "dedup-full" && !message.idempotency_key) return send("POST", path, message);
      throw problem;
    });
    [this.#unconfirmed, this.#isDraft] = [null, false];
    this.#say(receipt(answer, message), answer.dead_lettered ? "bad" : "good");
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
    return untypedPayload(exactText(this.#json));
  }

  #envelopeControls() {
    return [...this.#page.querySelectorAll("[data-envelope]")];
  }

  async #envelope() {
    const headers = this.#headers();
    const members = await membersOf(this.#envelopeControls().filter((control) => control.value !== ""));
    return headers.length > 0 ? { ...members, headers: objectOf(headers) } : members;
  }

  /** Returns the name and value of each header, without empty rows. The broker refuses a name that appears twice. */
  #headers() {
    const rows = [...this.#page.querySelectorAll("#headers > li")].map((item) => [...item.querySelectorAll("input")].map((input) => input.value));
    return rows.filter((row) => row.join("") !== "");
  }

  /** Adds a row, and returns its first input. */
  #addHeader(name = "", value = "") {
    const item = document.getElementById("header-row").content.firstElementChild.cloneNode(true);
    this.#page.querySelector("#headers").append(item);
    const inputs = item.querySelectorAll("input");
    [inputs[0].value, inputs[1].value] = [name, value];
    return inputs[0];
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
function receipt({ id, seq, duplicate, replaced, durability, dead_lettered }, { idempotency_key, unique_key }) {
  // The page's own key has matched.
  if (duplicate && !idempotency_key && !unique_key) return `Your earlier attempt was published, with the id ${id}. It was not stored again.`;
  if (duplicate) return `A duplicate: ${id} was published with this key before. Nothing was stored.`;
  if (dead_lettered) return `It breaks the contract and went to the dead letters: ${dead_lettered.detail}`;
  if (replaced) return `Published ${id} in place of the delayed message with this key, durable by ${durability}.`;
  if (seq === null || seq === undefined) return `Published ${id}, delayed, durable by ${durability}.`;
  return `Published as ${seq}, id ${id}, durable by ${durability}.`;
}
