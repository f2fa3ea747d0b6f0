// Makes reports until it is told to stop, and takes so many milliseconds for each day: `npm run reporter -- 100`.

import { setTimeout as sleep } from "node:timers/promises";

import { connect } from "./queues/index.js";
import { RejectError, Worker } from "./queues/qwerq/worker.js";

const dayMs = Number(process.argv[2] ?? 100);
const queues = await connect(process.env["QWERQ_BROKER"] ?? "localhost:9876", { worker: true });
const worker = new Worker(queues);

// What the handler returns is the message's result.
worker.process(queues.reports, async (message, { signal }) => {
  const [, year, month] = /^(\d{4})-(0[1-9]|1[0-2])$/.exec(message.body.month) ?? [];
  if (year === undefined) {
    throw new RejectError(`"${message.body.month}" is no month; write one as 2026-03`);
  }
  const days = new Date(Number(year), Number(month), 0).getDate();
  const report = { orders: 0, totalCents: 0n };
  for (let day = 1; day <= days; day += 1) {
    message.progress((100 * day) / days, `day ${day} of ${days}`);
    // Stands for a slow query.
    await sleep(dayMs, undefined, { signal });
    report.orders += day;
    report.totalCents += 990n * BigInt(day);
  }
  return report;
});

void worker.ready.then(() => console.log("waiting for reports"));
await worker.run();
