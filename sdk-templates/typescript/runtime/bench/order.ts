// The nested 1 KiB message of the typed benchmarks, and its contract.

import { type MessageInitShape, create, toBinary } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema, TypeSchema } from "@bufbuild/protobuf/wkt";

import type { Client, ContractInfo } from "../src/index.js";

/** This well-known type is shaped like an order: a few scalars, and a list of nested messages. */
export const OrderSchema: typeof TypeSchema = TypeSchema;

export const ORDER: MessageInitShape<typeof OrderSchema> = {
  name: "shop.v1.Order",
  sourceContext: { fileName: "shop/v1/order.proto" },
  fields: Array.from({ length: 14 }, (_, index) => ({
    kind: 9,
    number: 1000 + index,
    name: `article_${index}`,
    typeUrl: "type.example.com/shop.v1.Article",
    packed: true,
    options: [{ name: "gift_wrapped" }],
  })),
};

/** Registers the contract for a queue, so that the broker checks every message. */
export async function registerOrder(client: Client, queue: string): Promise<ContractInfo> {
  const file = [...OrderSchema.file.dependencies, OrderSchema.file].map(({ proto }) => proto);
  const set = create(FileDescriptorSetSchema, { file });
  const descriptorSet = toBinary(FileDescriptorSetSchema, set);
  await client.admin.registerSchema({ queue, descriptorSet, messageType: OrderSchema.typeName });
  return { queue, version: 0, fingerprint: "" };
}
