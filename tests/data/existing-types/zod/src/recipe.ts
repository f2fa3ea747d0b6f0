import { fromJsonString } from "@bufbuild/protobuf";

import { SignupSchema, connect } from "./queues/index.js";
import { toZod } from "./queues/qwerq/zod.js";
import { Signup } from "./signup.js";

await using q = await connect(process.env["QWERQ_BROKER"] ?? "localhost:9876");

const signup = Signup.parse({ email: "ada@example.com", seats: 3 });
await q.signups.publish(fromJsonString(SignupSchema, JSON.stringify(signup)));

for await (const message of q.signups.consume()) {
  const received = toZod(SignupSchema, message.body, Signup);
  console.log(received); // { email: 'ada@example.com', seats: 3 }
  message.ack();
  break;
}
