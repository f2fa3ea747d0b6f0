// Confirmation dialogs. A destructive action asks for the name of its target, a redrive asks for a rate limit, and
// other actions ask for a click. Each dialog shows the equivalent command. It is a native <dialog>, so focus and Escape
// behave as usual.

import { flag, showCommand } from "./command.js";
import { intervalMs } from "./values.js";

/** Asks the visitor to type `name`, and returns whether they confirmed. */
export async function confirmed(name, text, command) {
  const check = (typed) => {
    if (typed !== name) throw new Error(typed === "" ? `Type ${name} first.` : `That is not ${name}.`);
  };
  return (await asked({ text, action: "Confirm", command: () => command, label: "Type ", name, check, isDestructive: true })) !== null;
}

/** Asks for confirmation, and returns whether it was given. `action` is the button's label. */
export async function agreed(text, action, command, isDestructive) {
  return (await asked({ text, action, command: () => command, isDestructive })) !== null;
}

/** Asks for a rate limit, such as `10/s`. Returns an empty string for no limit, or null if cancelled. */
export function agreedRate(text, action, command) {
  const label = "Rate limit, such as 10/s or 100/m. Leave it empty to send all at once.";
  return asked({ text, action, command: (rate) => withRate(command, rate), label, check: (typed) => typed === "" || intervalMs(typed) });
}

export function withRate(command, rate) {
  return rate === "" ? command : command + flag("--rate", rate);
}

/** Opens the dialog. Returns the input, or null if cancelled. `check` throws or rejects if the input is invalid. */
function asked({ text, action, command, label = "", name = "", check = () => {}, isDestructive = false }) {
  const dialog = document.getElementById("confirm");
  // A double click opens only one dialog.
  if (dialog.open) return null;
  const [form, input, go] = ["form", "input", "[data-go]"].map((selector) => dialog.querySelector(selector));
  dialog.querySelector("[data-text]").textContent = text;
  dialog.querySelector("[data-label]").textContent = label;
  dialog.querySelector("[data-name]").textContent = name;
  dialog.querySelector("[data-typed]").hidden = label === "";
  go.textContent = action;
  go.className = isDestructive ? "danger" : "main";
  input.value = "";
  changed();
  const stop = new AbortController();
  const { signal } = stop;
  input.addEventListener("input", changed, { signal });
  dialog.querySelector("[data-cancel]").addEventListener("click", () => dialog.close(""), { signal });
  // Validate on submit, so that Enter works like the button.
  form.addEventListener(
    "submit",
    async (event) => {
      event.preventDefault();
      const typed = input.value;
      try {
        await check(typed.trim());
        if (!signal.aborted && input.value === typed) dialog.close("go");
      } catch (error) {
        missing(error.message);
        input.focus();
      }
    },
    { signal },
  );
  dialog.returnValue = "";
  dialog.showModal();
  (label === "" ? go : input).focus();
  return new Promise((resolve) => {
    dialog.addEventListener(
      "close",
      () => {
        stop.abort();
        resolve(dialog.returnValue === "go" ? input.value.trim() : null);
      },
      { once: true },
    );
  });

  function changed() {
    missing("");
    showCommand(form, command(input.value.trim()));
  }

  function missing(what) {
    document.getElementById("confirm-missing").textContent = what;
    input.setAttribute("aria-invalid", String(what !== ""));
  }
}
