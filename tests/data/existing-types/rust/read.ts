import { connect } from "./queues/index.js";

await using q = await connect(process.env["QWERQ_BROKER"] ?? "localhost:9876");

for await (const { body } of q.imports.consume()) {
  if (body.kind.case === "user") {
    console.log(body.kind.value.id, body.kind.value.since?.seconds);
  }
  break;
}
