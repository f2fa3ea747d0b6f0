// Value rules, checked by protovalidate before a message leaves the program. Generated code brings the library, so only programs with
// `with = ["validate"]` load it. `message_encoder` checks each message, and `testing` each payload.

import { createRegistry, fromBinary } from "@bufbuild/protobuf";
import type { DescFile, DescMessage, Message, Registry } from "@bufbuild/protobuf";
import { type Path, pathToString } from "@bufbuild/protobuf/reflect";

import { type BrokenRule, RefusedError } from "./errors.js";
import { RULE_CHECKS } from "./message_encoder.js";

/** What is used of `@bufbuild/protovalidate`. */
type CreateValidator = (options: { registry: Registry }) => {
  validate(
    schema: DescMessage,
    message: Message,
  ): { readonly error: Error | undefined; readonly violations: readonly { field: Path; ruleId: string; message: string }[] | undefined };
};

/** As many as the broker lists. */
const RULES_LISTED_MAX = 20;

/** By queue. Several outputs may have a type for one queue. */
const TYPES = new Map<string, DescMessage[]>();

/** For generated code: from now on, messages of the queue's type are refused if they break a value rule. */
export function checkValueRules(queue: string, schema: DescMessage, createValidator: CreateValidator): void {
  let validator: ReturnType<CreateValidator> | undefined;
  TYPES.set(queue, [...(TYPES.get(queue) ?? []), schema]);
  RULE_CHECKS.set(schema, (message) => {
    // Predefined rules are extensions, which the library finds only in a registry.
    validator ??= createValidator({ registry: createRegistry(...withImports(schema.file)) });
    const { error, violations } = validator.validate(schema, message);
    if (violations !== undefined) {
      throw refusal(schema, violations.map(({ field, ruleId, message }) => ({ field: pathToString(field), rule: ruleId, message })));
    }
    if (error !== undefined) {
      throw violation(`the value rules of ${schema.typeName} cannot be checked: ${error.message}; correct the rule`, {}, error);
    }
  });
}

/** For a test broker: why the queue refuses the payload, if it has rules and the payload fits none of its types. */
export function refusalOfPayload(queue: string, payload: Uint8Array): RefusedError | undefined {
  let refused: RefusedError | undefined;
  for (const schema of TYPES.get(queue) ?? []) {
    try {
      RULE_CHECKS.get(schema)?.(fromBinary(schema, payload));
      return undefined;
    } catch (error) {
      refused = error instanceof RefusedError ? error : violation(`the payload is not a ${schema.typeName}: ${String(error)}`, {}, error);
    }
  }
  return refused;
}

function withImports(file: DescFile): Set<DescFile> {
  const files = new Set([file]);
  // A set also visits what is added meanwhile.
  files.forEach(({ dependencies }) => dependencies.forEach((dependency) => files.add(dependency)));
  return files;
}

/** The error has the details of the broker's. */
function refusal({ typeName }: DescMessage, broken: readonly BrokenRule[]): RefusedError {
  const details: Record<string, string> = { violation: "rule", type: typeName };
  const said = broken.slice(0, RULES_LISTED_MAX).map(({ field, rule, message }, at) => {
    const suffix = at === 0 ? "" : `.${at + 1}`;
    Object.assign(details, { [`path${suffix}`]: field, [`rule${suffix}`]: rule, [`rule_message${suffix}`]: message });
    return `${field && `${field}: `}${message} [${rule}]`;
  });
  return violation(`the ${typeName} breaks its value rules: ${said.join("; ")}`, details);
}

function violation(message: string, details: Record<string, string>, cause?: unknown): RefusedError {
  return new RefusedError("schema-violation", message, { number: 1101, details, cause });
}
