import {
  Injectable,
  Logger,
  type OnApplicationBootstrap,
  type OnModuleDestroy,
} from "@nestjs/common";

import { Ledger } from "./ledger.module.js";
import { Queues, RejectError, Worker } from "./queues/index.js";

@Injectable()
export class BillingWorker implements OnApplicationBootstrap, OnModuleDestroy {
  private readonly worker: Worker;

  constructor(queues: Queues, ledger: Ledger) {
    this.worker = new Worker(queues).handle(
      queues.orders,
      async ({ body }) => {
        if (body.customer === "") {
          throw new RejectError("the order has no customer");
        }
        await ledger.charge(body.id, body.totalCents);
      },
      { group: "billing", concurrency: 8 },
    );
  }

  // Every module's `onModuleInit` has finished by now.
  async onApplicationBootstrap(): Promise<void> {
    this.worker.run().catch((error: unknown) => {
      // Exit, or the process would pass its health checks without a worker.
      Logger.fatal(`The worker failed: ${String(error)}`, BillingWorker.name);
      process.exit(1);
    });
    await this.worker.ready;
  }

  // Waits for running jobs, before the modules that they use are destroyed.
  onModuleDestroy(): Promise<void> {
    return this.worker.stop();
  }
}
