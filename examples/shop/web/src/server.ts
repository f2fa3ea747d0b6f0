// The shop's web server: POST /orders takes an order, and / shows a report.

import { readFile } from "node:fs/promises";
import { type IncomingMessage, createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";

import type { JsonValue } from "@bufbuild/protobuf";
import pg from "pg";

import { WrongOrder, placeOrder } from "./orders.js";
import { QwerqError, connect } from "./queues/index.js";
import { reportView } from "./reports.js";

const page = await readFile(new URL("../page.html", import.meta.url));
const queues = await connect(process.env["QWERQ_BROKER"] ?? "localhost:9876", { waitMs: 30_000, clientName: "web" });
const pool = new pg.Pool({ connectionString: process.env["DATABASE_URL"] });
pool.on("error", (error) => console.error(`lost an idle connection to the database: ${error.message}`));

/** The JSON that answers a request; undefined for an unknown one. */
async function answer(request: IncomingMessage, { pathname, searchParams }: URL): Promise<object | undefined> {
  // Without a signal a request would wait until the broker is back.
  const signal = AbortSignal.timeout(30_000);
  switch (`${request.method} ${pathname}`) {
    case "POST /orders": {
      const order = (await json(request)) as JsonValue;
      const db = await pool.connect();
      return placeOrder(db, order).finally(() => db.release());
    }
    case "POST /report": {
      const day = searchParams.get("day") ?? "";
      // Whoever asks for a day that waits already gets the id of that request.
      const { id } = await queues.reports.split.publish({ day }, { uniqueKey: day, signal });
      return { id };
    }
    case "GET /report": {
      const newest = "select id from reports order by started desc limit 1";
      const id = searchParams.get("id") || (await pool.query<{ id: string }>(newest)).rows[0]?.id;
      return id ? reportView(queues, id, signal) : { error: "none has run yet" };
    }
    default:
      return undefined;
  }
}

const server = createServer(async (request, response) => {
  const send = (status: number, type: string, body: string | Buffer) =>
    void response.writeHead(status, { "content-type": type, "content-length": Buffer.byteLength(body) }).end(body);
  try {
    const url = new URL(request.url ?? "/", "http://localhost");
    if (url.pathname === "/") return send(200, "text/html", page);
    const body = await answer(request, url);
    if (body === undefined) return send(404, "text/plain", "no such page\n");
    send(200, "application/json", `${JSON.stringify(body)}\n`);
  } catch (error) {
    const isWrong = error instanceof WrongOrder || error instanceof SyntaxError || (error instanceof QwerqError && !error.retryable);
    send(isWrong ? 400 : 503, "text/plain; charset=utf-8", `${error instanceof Error ? error.message : error}\n`);
  }
});

server.listen(Number(process.env["PORT"] ?? 8000), "127.0.0.1", () => {
  console.log(`open http://127.0.0.1:${(server.address() as AddressInfo).port}`);
});
