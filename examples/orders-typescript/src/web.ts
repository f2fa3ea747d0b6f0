// Serves a page that asks for a report, and shows its progress and its result: `npm run web -- 8000`.
//
// It keeps nothing about a report, because the broker knows where each one stands.

import { readFile } from "node:fs/promises";
import { type IncomingMessage, createServer } from "node:http";
import type { AddressInfo } from "node:net";

import { toJson } from "@bufbuild/protobuf";

import { QwerqError, connect } from "./queues/index.js";
import { ReportSchema } from "./queues/shop/v1/report_pb.js";

const page = await readFile(new URL("../page.html", import.meta.url));
const queues = await connect(process.env["QWERQ_BROKER"] ?? "localhost:9876", { waitMs: 30_000 });

/** The JSON for the page's two requests. */
async function answer({ method }: IncomingMessage, { searchParams }: URL): Promise<object> {
  // Without a signal a request would wait until the broker is back.
  const signal = AbortSignal.timeout(30_000);
  if (method === "POST") {
    const month = searchParams.get("month") ?? "";
    // Whoever asks for a month that waits already gets the id of that message.
    const { id } = await queues.reports.publish({ month }, { uniqueKey: month, signal });
    return { id };
  }
  const { state, progress, result, error } = await queues.reports.status(searchParams.get("id") ?? "", { signal });
  return { state, progress, error, report: result && toJson(ReportSchema, result, { alwaysEmitImplicit: true }) };
}

const server = createServer(async (request, response) => {
  try {
    const url = new URL(request.url ?? "/", "http://localhost");
    if (url.pathname === "/report") {
      const json = JSON.stringify(await answer(request, url));
      response.writeHead(200, { "content-type": "application/json" }).end(json);
    } else {
      response.writeHead(200, { "content-type": "text/html; charset=utf-8" }).end(page);
    }
  } catch (error) {
    const status = error instanceof TypeError || (error instanceof QwerqError && !error.retryable) ? 400 : 503;
    response.writeHead(status, { "content-type": "text/plain; charset=utf-8" }).end(String(error));
  }
});

server.listen(Number(process.argv[2] ?? 8000), "127.0.0.1", () => {
  console.log(`open http://127.0.0.1:${(server.address() as AddressInfo).port}`);
});
