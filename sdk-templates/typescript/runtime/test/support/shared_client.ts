// A worker as a process of its own, on a client that nobody closes: `node shared_client.js ADDRESS`. A message stops it.

import { connectClient } from "../../src/index.js";
import { Worker } from "../../src/worker.js";

const client = await connectClient(process.argv[2] ?? "", { onConnection: ({ state }) => console.log(state), logger: { warn() {} } });
const worker: Worker = new Worker({ client }).handle("q", () => void worker.stop());
void worker.ready.then(() => console.log("ready"));
await worker.run();
if (client.isConnected) {
  await client.publish("q", new Uint8Array(0));
  console.log("published");
}
