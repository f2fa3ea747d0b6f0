// Reads a message as the zod 4 model that its contract was inferred from.
//
// It does not import zod, but inspects the definitions that zod exposes to libraries. `index` does
// not export this module, so only programs that import it bundle it.

import {
  type DescField,
  type DescMessage,
  type JsonObject,
  type JsonValue,
  type MessageShape,
} from "@bufbuild/protobuf";

import { toPlainJson } from "./json.js";

/** A schema of zod 4 or Zod Mini whose output is `T`. */
export interface ZodModel<T = unknown> {
  readonly _zod: { readonly def: { readonly type: string } };
  parse(value: unknown): T;
}

/** The properties of a schema's definition that matter here. Its `type` determines which exist. */
interface Definition {
  readonly type: string;
  readonly innerType?: ZodModel;
  readonly getter?: () => ZodModel;
  readonly in?: ZodModel;
  readonly out?: ZodModel;
  readonly left?: ZodModel;
  readonly right?: ZodModel;
  readonly options?: readonly ZodModel[];
  readonly values?: readonly unknown[];
  readonly shape?: Readonly<Record<string, ZodModel>>;
  readonly element?: ZodModel;
  readonly valueType?: ZodModel;
}

/**
 * Converts a message to a zod model, which validates it. Throws zod's error if the model refuses it.
 *
 * An absent field gets its default, stays omitted if it is optional, and is otherwise `null` if it is
 * nullable. A `repeated` field or a `map` cannot be absent, so an empty one is `null` or omitted if the
 * model allows that.
 */
export function toZod<Desc extends DescMessage, T>(
  schema: Desc,
  message: MessageShape<Desc>,
  model: ZodModel<T>,
): T {
  const json = toPlainJson(schema, message);
  restoreMessage(schema, json, definitionsOf([model]));
  return model.parse(json);
}

/** Restores the omitted and null properties of a message's JSON, in place. */
function restoreMessage(schema: DescMessage, json: JsonValue, model: readonly Definition[]): void {
  // Free-form JSON, such as that of a union, arrives exactly as it was sent.
  if (schema.typeName.startsWith("google.protobuf.")) {
    return;
  }

  for (const field of schema.fields) {
    const key = field.jsonName;
    const properties = model.map(({ shape = {} }) =>
      Object.hasOwn(shape, key) ? shape[key] : undefined,
    );
    restoreField(field, json as JsonObject, properties);
  }
}

/** `properties` holds the field's schema in each part of its message's model. */
function restoreField(
  field: DescField,
  object: JsonObject,
  properties: readonly (ZodModel | undefined)[],
): void {
  const key = field.jsonName;
  const model = definitionsOf(properties);
  const { hasDefault, isOptional, isNullable } = presenceOf(model);
  if (!Object.hasOwn(object, key)) {
    if (isNullable && !isOptional && !hasDefault) {
      object[key] = null;
    }
    return;
  }

  const value = object[key] as JsonValue;
  if (field.fieldKind !== "list" && field.fieldKind !== "map") {
    if (field.message !== undefined) {
      restoreMessage(field.message, value, model);
    }
    return;
  }

  const items = Object.values(value as JsonObject);
  if (items.length > 0 && field.message !== undefined) {
    const itemModel = definitionsOf(model.map(({ element, valueType }) => element ?? valueType));
    for (const item of items) {
      restoreMessage(field.message, item, itemModel);
    }
  } else if (items.length === 0) {
    // The publisher's model has applied its default, which must not replace an empty list.
    if (isNullable && (hasDefault || !isOptional)) {
      object[key] = null;
    } else if (hasDefault ? !accepts(properties, value) : isOptional || model.length === 0) {
      Reflect.deleteProperty(object, key);
    }
  }
}

/** Returns the definitions of the schemas and of all that they wrap or combine, outermost first. */
function definitionsOf(models: readonly (ZodModel | undefined)[]): Definition[] {
  return models.flatMap((model) => {
    if (model === undefined) {
      return [];
    }
    const own: Definition = model._zod.def;
    // The input of `z.preprocess` is a function, which tells nothing about the value.
    const input = own.in?._zod.def.type === "transform" ? own.out : own.in;
    const inner = [own.innerType, own.getter?.(), input, own.left, own.right];
    return [own, ...definitionsOf([...inner, ...(own.options ?? [])])];
  });
}

function presenceOf(
  model: readonly Definition[],
): Record<"hasDefault" | "isOptional" | "isNullable", boolean> {
  const types = model.map(({ type }) => type);
  return {
    hasDefault: types.includes("default") || types.includes("prefault"),
    // `required()` wraps an optional property.
    isOptional: types.find((type) => type === "optional" || type === "nonoptional") === "optional",
    isNullable: model.some(
      ({ type, values }) => type === "nullable" || type === "null" || values?.includes(null),
    ),
  };
}

function accepts(models: readonly (ZodModel | undefined)[], value: JsonValue): boolean {
  try {
    for (const model of models) {
      model?.parse(value);
    }
    return true;
  } catch {
    return false;
  }
}
