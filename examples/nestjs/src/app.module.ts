import { Module } from "@nestjs/common";

import { BillingWorker } from "./billing.worker.js";
import { LedgerModule } from "./ledger.module.js";
import { OrdersController } from "./orders.controller.js";
import { QueuesModule } from "./queues.module.js";

@Module({
  imports: [QueuesModule, LedgerModule],
  controllers: [OrdersController],
  // Nest starts the root module last and destroys it first, which is the order that a worker needs.
  providers: [BillingWorker],
})
export class AppModule {}
