// The contract page's form, which checks a pasted .proto against the queue's compatibility rule, or registers it.

import { send } from "./api.js";
import { commandOf } from "./command.js";
import { confirmed } from "./confirm.js";
import { accepted, describedHarm } from "./harm.js";
import { once } from "./once.js";
import { done, write } from "./page.js";

export function startCandidates() {
  document.addEventListener("submit", (event) => {
    const { target: form, submitter } = event;
    if (form.id !== "candidate") return;
    event.preventDefault();
    const place = { buttons: [...form.querySelectorAll("button")], output: form.querySelector("output") };
    once("candidate", place, (begin) => judge(form, submitter?.value ?? "check", commandOf(form, submitter), begin));
  });
}

async function judge(form, verb, command, begin) {
  const queue = form.dataset.queue;
  const values = () => Object.fromEntries(new FormData(form));
  const asked = values();
  const { message_type, reply_type, result_type, path, text } = asked;
  if (verb === "register" && !(await confirmed(queue, "This becomes the queue's active contract, if it passes the compatibility check. Type the queue's name to confirm:", command))) return;
  await begin();
  const body = { message_type, root: path, files: { ...(await imports(queue)), [path]: text } };
  if (reply_type !== "") body.reply_type = reply_type;
  if (result_type !== "") body.result_type = result_type;

  // The check also explains a refusal, with more details than the error of a registration.
  const route = `/api/v1/schemas/${encodeURIComponent(queue)}`;
  const verdict = await send("POST", `${route}/check`, body, { onlyReads: true });
  const force = verb === "register" && verdict.harms.length > 0 && (await accepted(objections(verdict).join("\n\n"), `${command} --force`));
  if (verb === "register" && (verdict.allowed || force)) {
    const answer = await send("POST", route, { ...body, force });
    // What is registered is no draft any more.
    form.elements.text.dataset.initial = text;
    return done([`Version ${answer.version} is active.`, ...remarks(answer.verdict)].join("\n"), command);
  }
  const isEdited = JSON.stringify(values()) !== JSON.stringify(asked);
  if (verb === "register" || !isEdited) show(form.querySelector("output"), verdict, verb);
}

/** Returns the files of the active version, to resolve the pasted file's imports. A queue without a contract has none. */
async function imports(queue) {
  try {
    const { sources } = await send("GET", `/api/v1/schemas/${encodeURIComponent(queue)}/versions/active`);
    return Object.fromEntries(sources.filter((file) => !file.path.startsWith("google/protobuf/")).map((file) => [file.path, file.text]));
  } catch (problem) {
    if (problem.status === 404) return {};
    throw problem;
  }
}

/** Shows a verdict, with one item per finding. */
function show(output, verdict, verb) {
  output.dataset.kind = verdict.allowed ? "good" : "bad";
  const what = verdict.existed ? `version ${verdict.version}, which is already registered` : `version ${verdict.version}, a new version`;
  const refused = `${verb === "register" ? "Nothing was registered" : "A registration would be refused"}: it breaks ${verdict.broken}.`;
  const head = element("p", verdict.allowed ? `A registration would be accepted. It would be ${what}.` : refused);
  const list = document.createElement("ul");
  list.append(...[...objections(verdict), ...remarks(verdict)].map((text) => element("li", text)));
  output.replaceChildren(head, list);
}

/**
 * Returns everything in a verdict that refuses the version.
 * @param {{ breaks: object[], harms: import("./harm.js").Harm[] }} verdict
 * @returns {string[]}
 */
function objections({ breaks, harms }) {
  return [...breaks.map(described), ...harms.map(describedHarm)];
}

/** Returns everything in a verdict that does not refuse the version. */
function remarks({ warnings, rule_warnings, notes = [] }) {
  return [...[...warnings.map(described), ...rule_warnings].map((text) => `Warning: ${text}`), ...notes];
}

/** Describes a finding in a few lines: the change, its effect, the readers that it breaks, and the remedy. */
function described(finding) {
  const where = [finding.new_place || finding.old_place, finding.path].filter(Boolean).join(" ");
  const change = [finding.before, finding.after].filter(Boolean).join(" → ");
  const readers = finding.clients.filter((client) => client.breaks).map(reader);
  return [`${finding.rule}: ${[where, change].filter(Boolean).join(" · ")}`, finding.what, ...readers, finding.instead && `Instead: ${finding.instead}`].filter(Boolean).join("\n");
}

function reader({ client, group, reads, connected }) {
  return `It breaks ${client}${group ? ` in the group ${group}` : ""}${reads ? `, which reads ${reads}` : ""}${connected ? " (connected)" : ""}.`;
}

function element(tag, text) {
  const made = document.createElement(tag);
  write(made, text);
  return made;
}
