// Questions before something happens: what destroys asks for the name of what it destroys, what acts on many asks whether that is meant.

/** Whether the visitor typed `name`. The dialog is the page's own, so that focus and Escape work as everywhere. */
export function confirmed(name, text) {
  return asked({ name, text, action: "Do it" });
}

/** Whether the visitor means it; `action` says on the button what happens then. */
export function agreed(text, action) {
  return asked({ name: "", text, action });
}

function asked({ name, text, action }) {
  const dialog = document.getElementById("confirm");
  // A button that was pressed twice asks once.
  if (dialog.open) return false;
  const [form, input, go] = ["form", "input", "[data-go]"].map((selector) => dialog.querySelector(selector));
  dialog.querySelector("[data-text]").textContent = text;
  dialog.querySelector("[data-name]").textContent = name;
  dialog.querySelector("[data-typed]").hidden = name === "";
  go.textContent = action;
  input.value = "";
  missing("");
  const stop = new AbortController();
  const { signal } = stop;
  input.addEventListener("input", () => missing(""), { signal });
  dialog.querySelector("[data-cancel]").addEventListener("click", () => dialog.close(""), { signal });
  // Enter sends the form as the button does.
  form.addEventListener(
    "submit",
    (event) => {
      const typed = input.value.trim();
      if (name === "" || typed === name) return;
      event.preventDefault();
      missing(typed === "" ? `Type ${name} first.` : `That is not ${name}.`);
      input.focus();
    },
    { signal },
  );
  dialog.returnValue = "";
  dialog.showModal();
  (name === "" ? go : input).focus();
  return new Promise((resolve) => {
    dialog.addEventListener(
      "close",
      () => {
        stop.abort();
        resolve(dialog.returnValue === "go");
      },
      { once: true },
    );
  });

  function missing(what) {
    document.getElementById("confirm-missing").textContent = what;
    input.setAttribute("aria-invalid", String(what !== ""));
  }
}
