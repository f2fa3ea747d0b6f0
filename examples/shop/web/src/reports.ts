// Where a report stands. The broker knows that, so the web server keeps nothing.

import { type JsonValue, toJson } from "@bufbuild/protobuf";

import type { Queues } from "./queues/index.js";
import { ReportSchema } from "./queues/shop_pb.js";

/** What the page shows. With neither `report` nor `error` it asks again. */
export interface ReportView {
  progress?: { percent: number; text: string } | undefined;
  report?: JsonValue;
  error?: string;
}

/** The request and the last step have the same id. The last step exists once the request is acknowledged. */
export async function reportView(queues: Queues, id: string, signal: AbortSignal): Promise<ReportView> {
  const request = await queues.reports.split.status(id, { signal });
  const last = request.outcome === "acknowledged" ? await queues.reports.addUp.status(id, { signal }) : undefined;
  if (last?.result) {
    return { report: toJson(ReportSchema, last.result, { alwaysEmitImplicit: true }) };
  }
  const { state, progress, error } = last ?? request;
  return ["finished", "dead-letter", "unknown"].includes(state) ? { error: error || "it is not kept" } : { progress };
}
