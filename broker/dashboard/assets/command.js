// Builds the CLI command that is equivalent to a button.
//
// A form or its button has the command's prefix in data-command, or the whole command in data-line. Controls with
// data-flag and the members of data-body add flags. The command appears in the button's title, the confirmation dialog,
// the notice, and the form's own .command element if it has one.

import { textOf } from "./values.js";

/** The CLI flag for each member of a request body. */
const FLAGS = { group: "--group", reason: "--reason", error: "--error", where: "--where", id: "--id", to: "--to", all_groups: "--all-groups", since: "--since", until: "--until", max: "--count" };

/** Characters that a terminal would act on, or that change how the text around them is shown. */
const CONTROLS = /[\p{Cc}\p{Bidi_Control}\u2028\u2029]/u;

/** Quotes text as one shell word. */
export function quoted(text) {
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(text)) return text;
  if (!CONTROLS.test(text)) return `'${text.replaceAll("'", "'\\''")}'`;
  const bytes = (character) => [...new TextEncoder().encode(character)].map((byte) => `\\x${byte.toString(16).padStart(2, "0")}`).join("");
  return `$'${[...text].map((character) => (CONTROLS.test(character) || "'\\".includes(character) ? bytes(character) : character)).join("")}'`;
}

/** Formats a flag and its value, with a leading space. */
export function flag(name, value) {
  if (value === true) return ` ${name}`;
  const text = String(value);
  return ` ${name}${text.startsWith("-") ? "=" : " "}${quoted(text)}`;
}

/** Appends the flags for the members of `body` to `command`. A lane is a positional argument. */
export function withBody(command, body) {
  const flags = Object.entries(FLAGS).map(([name, written]) => (body[name] === undefined || body[name] === null ? "" : flag(written, body[name])));
  const lane = body.lane === undefined ? "" : `${body.lane.startsWith("-") ? " --" : ""} ${quoted(body.lane)}`;
  return command + flags.join("") + lane;
}

/** Returns the command for a form's current values, or an empty string if it has none. */
export function commandOf(form, submitter) {
  const data = { ...form.dataset, ...submitter?.dataset };
  if (data.line || !data.command) return data.line ?? "";
  const named = data.command.replace(/\{(\w+)\}/g, (_, name) => quoted(form.elements[name].value || name.toUpperCase()));
  const given = [...form.querySelectorAll("[data-flag]")].filter((control) => !control.disabled && control.value !== (control.dataset.initial ?? ""));
  return withBody(named + given.map((control) => flag(control.dataset.flag, textOf(control))).join(""), JSON.parse(data.body ?? "{}"));
}

/** Shows a command in the .command child of `place`, or hides that element if the command is empty. */
export function showCommand(place, command) {
  const shown = place.querySelector(":scope > .command");
  if (!shown) return;
  shown.hidden = command === "";
  shown.querySelector("pre").textContent = command;
}

export function startCommands() {
  const title = ({ target }) => {
    const button = target.closest?.("button");
    const command = button?.form && button.type === "submit" ? commandOf(button.form, button) : "";
    if (command !== "") button.title = command;
  };
  document.addEventListener("pointerover", title);
  document.addEventListener("focusin", title);
  document.addEventListener("input", ({ target: { form } }) => form?.dataset.command && showCommand(form, commandOf(form)));
  document.addEventListener("click", ({ target }) => target.closest("[data-copy]") && copy(target.closest("[data-copy]")));
}

async function copy(button) {
  const text = button.closest(".command").firstElementChild;
  try {
    await navigator.clipboard.writeText(text.textContent);
    button.textContent = "Copied";
  } catch {
    // Without a secure context there is no clipboard: the text is selected instead.
    getSelection().selectAllChildren(text);
    button.textContent = "Selected";
  }
  // The label stays until the button loses focus. Not every browser focuses a clicked button.
  button.focus();
  button.addEventListener("blur", () => (button.textContent = "Copy"), { once: true });
}
