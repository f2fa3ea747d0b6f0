import { randomUUID } from "node:crypto";

import { Body, Controller, ParseIntPipe, Post } from "@nestjs/common";

import { Queues } from "./queues/index.js";

@Controller("orders")
export class OrdersController {
  constructor(private readonly queues: Queues) {}

  @Post()
  async place(
    @Body("customer") customer: string,
    @Body("totalCents", ParseIntPipe) totalCents: number,
  ): Promise<{ id: string }> {
    const id = randomUUID();
    // Without a time limit, a broker outage would block the request until the broker is back.
    const signal = AbortSignal.timeout(5_000);
    await this.queues.orders.publish({ id, customer, totalCents }, { signal });
    return { id };
  }
}
