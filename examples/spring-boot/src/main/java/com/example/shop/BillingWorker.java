package com.example.shop;

import com.example.shop.queues.Queues;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.boot.SpringApplication;
import org.springframework.context.ApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.stereotype.Component;
import qwerq.QueueException;
import qwerq.RejectException;
import qwerq.RunningWorker;
import shop.v1.Order;

/** Starts once all other beans are ready, and finishes its jobs before they are destroyed. */
@Component
class BillingWorker implements SmartLifecycle {
  private static final Logger LOG = LoggerFactory.getLogger(BillingWorker.class);

  private final Queues queues;
  private final ApplicationContext application;
  private volatile RunningWorker worker;

  BillingWorker(Queues queues, ApplicationContext application) {
    this.queues = queues;
    this.application = application;
  }

  private void bill(Order order) {
    if (order.getCustomer().isEmpty()) {
      throw new RejectException("the order has no customer");
    }
    LOG.info("billed {} in trace {}", order.getId(), Tracing.currentTraceId());
  }

  @Override
  public void start() {
    var billing = queues.orders().billing().concurrency(8);
    worker = billing.start(Tracing.traced("orders", job -> bill(job.body())));
    Thread.ofPlatform().daemon(false).start(this::exitOnFailure);
  }

  /** A service without its worker must not look healthy, so let the platform restart it. */
  private void exitOnFailure() {
    try {
      worker.await();
    } catch (QueueException _) {
      System.exit(SpringApplication.exit(application, () -> 1));
    }
  }

  @Override
  public void stop() {
    worker.close();
    LOG.info("the worker has stopped");
  }

  @Override
  public boolean isRunning() {
    return worker != null && !worker.isStopping();
  }
}
