// Reads a payment on every path, and prints its payer. Run by tests/clients/contract_break.rs.

import { connect } from "./queues/index.js";

const finishedId = process.argv[2] ?? "";
const q = await connect(process.env["QWERQ_BROKER"] ?? "");

for await (const message of q.payments.consume()) {
  console.log("message", message.body.payer);
  message.ack();
  break;
}
for (const message of await q.refunds.fetch()) {
  console.log("fetch", message.body.payer);
}
for await (const letter of q.payments.deadLetters()) {
  console.log("dead-letter", letter.body.payer);
}
console.log("result", (await q.payments.wait(finishedId, 60_000))?.payer);
for (const schedule of await q.payments.schedules()) {
  console.log("schedule", schedule.body.payer);
}
console.log("reply", (await q.quotes.call({})).payer);

const published = q.payments.publish({ payer: "ann" }).then(() => "stored");
console.log("publish", await published.catch(() => "refused"));

const payer = await new Promise<string>((resolve) => {
  q.quotes.serve((request) => {
    resolve(request.payer);
    return {};
  });
});
console.log("request", payer);
await q.close();
