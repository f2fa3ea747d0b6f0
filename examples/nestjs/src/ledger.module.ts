import { setTimeout as sleep } from "node:timers/promises";

import { Injectable, Module, type OnModuleDestroy, type OnModuleInit } from "@nestjs/common";

const LATENCY_MS = 200;

/** Simulates a database, which works only between its two lifecycle hooks. */
@Injectable()
export class Ledger implements OnModuleInit, OnModuleDestroy {
  readonly charges = new Map<string, bigint>();
  private isOpen = false;

  async onModuleInit(): Promise<void> {
    await sleep(LATENCY_MS);
    this.isOpen = true;
  }

  onModuleDestroy(): void {
    this.isOpen = false;
  }

  async charge(order: string, cents: bigint): Promise<void> {
    this.checkOpen();
    console.log(`billing ${order}`);
    await sleep(LATENCY_MS);

    this.checkOpen();
    this.charges.set(order, cents);
    console.log(`billed ${order}`);
  }

  private checkOpen(): void {
    if (!this.isOpen) {
      throw new Error("the ledger is closed");
    }
  }
}

@Module({ providers: [Ledger], exports: [Ledger] })
export class LedgerModule {}
