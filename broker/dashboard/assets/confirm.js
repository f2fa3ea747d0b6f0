// Questions before something happens. What destroys much asks for its name, a redrive asks for a rate, and the rest asks whether it is meant.
// Each question shows the command line of its action. The dialog is the page's own, so that focus and Escape work as everywhere.

import { flag, showCommand } from "./command.js";
import * as units from "./units.js";

/** Whether the visitor typed `name`. */
export async function confirmed(name, text, command) {
  const check = (typed) => {
    if (typed !== name) throw new Error(typed === "" ? `Type ${name} first.` : `That is not ${name}.`);
  };
  return (await asked({ text, action: "Do it", command: () => command, label: "Type ", name, check, isDestructive: true })) !== null;
}

/** Whether the visitor means it; `action` says on the button what happens then. */
export async function agreed(text, action, command, isDestructive) {
  return (await asked({ text, action, command: () => command, isDestructive })) !== null;
}

/** The rate that the visitor wants, such as `10/s`. Empty: all at once. Null: the visitor does not mean it. */
export function agreedRate(text, action, command) {
  const label = "At most so many, such as 10/s or 100/m. Leave it empty to send all at once.";
  return asked({ text, action, command: (rate) => withRate(command, rate), label, check: (typed) => typed === "" || units.rate(typed) });
}

export function withRate(command, rate) {
  return rate === "" ? command : command + flag("--rate", rate);
}

/** What the visitor has typed, or null after Cancel. `check` throws what is wrong with it. */
function asked({ text, action, command, label = "", name = "", check = () => {}, isDestructive = false }) {
  const dialog = document.getElementById("confirm");
  // A button that was pressed twice asks once.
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
  // Enter sends the form as the button does.
  form.addEventListener(
    "submit",
    (event) => {
      try {
        check(input.value.trim());
      } catch (error) {
        event.preventDefault();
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
