// The position of a stream reader without a group, and the warnings that come with deliveries.

import type { Arrival } from "./delivery_decoder.js";
import type { Log } from "./log.js";
import type { StartAt } from "./subscription.js";
import type { ConsumeAck } from "./wire_pb.js";

/** Returns where a reader resumes if it reconnects before its next message. */
export function resumePosition(
  log: Log,
  queue: string,
  start: StartAt | undefined,
  { startOffset, endOffset }: ConsumeAck,
): StartAt | undefined {
  if (startOffset === undefined) {
    return start;
  }

  if (typeof start === "object" && "offset" in start && start.offset > (endOffset ?? Infinity)) {
    log.warn("a reader resumes beyond the end of the stream", {
      queue,
      why:
        `it expected offset ${start.offset}, and continues at ${startOffset}; ` +
        "if the stream was restored or recreated, rebuild the reader's state",
    });
  }
  return { offset: startOffset };
}

/** Logs a gap before a delivery, and the broker's warning about it. */
export function logDelivery(log: Log, queue: string, { seq, skipped, warning }: Arrival): void {
  if (skipped > 0n) {
    log.warn("the stream deleted messages before this consumer read them", {
      queue,
      why: `skipped ${skipped} before offset ${seq}; raise its retention limits, or consume faster`,
    });
  }
  log.warnFromBroker(queue, warning);
}
