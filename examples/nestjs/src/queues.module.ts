import { Global, Logger, Module, type OnApplicationShutdown } from "@nestjs/common";

import { Hooks, Queues, connect, isSnooze } from "./queues/index.js";

const logger = new Logger("Queues");

/** Reports failed jobs, which Nest's exception filters never see. */
export const reportErrors = new Hooks({
  async handle({ queue }, next) {
    try {
      await next();
    } catch (error) {
      if (!isSnooze(error)) {
        // Call your error tracker here, such as `Sentry.captureException(error)`.
        logger.error(`A job of ${queue} failed: ${String(error)}`);
      }
      throw error; // otherwise the job would be acknowledged
    }
  },
});

function connectQueues(): Promise<Queues> {
  const address = process.env["QWERQ_BROKER"] ?? "localhost:9876";
  return connect(address, { waitMs: 30_000, hooks: [reportErrors] });
}

@Global()
@Module({ providers: [{ provide: Queues, useFactory: connectQueues }], exports: [Queues] })
export class QueuesModule implements OnApplicationShutdown {
  constructor(private readonly queues: Queues) {}

  // Nest has closed its HTTP server by now, so requests and jobs can publish until they end.
  onApplicationShutdown(): Promise<void> {
    return this.queues.close();
  }
}
