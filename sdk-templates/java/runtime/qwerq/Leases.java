package qwerq;

import static java.lang.System.Logger.Level.WARNING;
import static qwerq.Client.LOG;

import com.google.protobuf.Message;
import io.grpc.MethodDescriptor;
import io.grpc.StatusRuntimeException;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;
import qwerq.rpc.v1.Delivery;
import qwerq.rpc.v1.Failure;
import qwerq.rpc.v1.Settled;

/**
 * The jobs that a worker holds. Each runs on a virtual thread, and its lease is renewed until it is
 * settled. Renewals and acks each have one thread, which sends them in batches.
 */
final class Leases {
  private static final int BATCH_MAX = 1000;
  private static final int TEXT_MAX = 8192;
  private static final Duration TICK = Duration.ofMillis(50);
  private static final Duration RENEW_INTERVAL_MAX = Duration.ofSeconds(3);
  private static final Duration RENEW_TIMEOUT = Duration.ofSeconds(3);

  /** How long a worker that stops waits for the broker to confirm its last settlements. */
  private static final Duration SETTLE_MAX = Duration.ofSeconds(5);

  private final Queue<?, ?, ?> queue;
  private final Runnable freeSlot;
  private final Map<String, Lease> held = new ConcurrentHashMap<>();
  private final BlockingQueue<Lease> finished = new LinkedBlockingQueue<>();
  private final List<Thread> threads = new ArrayList<>();

  private static final class Lease {
    final Job<?> job;
    final String id;

    /** Whoever sets this decides how the job ends: its handler, a timeout, or a lost lease. */
    final AtomicBoolean hasEnded = new AtomicBoolean();

    Thread handler;
    long renewedAt = System.nanoTime();
    boolean isLost;

    Lease(Job<?> job) {
      this.job = job;
      id = job.delivery().getLease();
    }

    boolean end() {
      return hasEnded.compareAndSet(false, true);
    }

    /** Ends the job from outside. Returns false if it has ended already. */
    boolean interrupt() {
      var isFirst = end();
      if (isFirst) {
        handler.interrupt();
      }
      return isFirst;
    }

    boolean needsRenewal() {
      var third = Duration.ofMillis(job.delivery().getLeaseMs() / 3);
      var interval = Math.min(third.toNanos(), RENEW_INTERVAL_MAX.toNanos());
      return !isLost && System.nanoTime() - renewedAt >= interval;
    }
  }

  private interface Step {
    void run() throws InterruptedException;
  }

  Leases(Queue<?, ?, ?> queue, Runnable freeSlot) {
    this.queue = queue;
    this.freeSlot = freeSlot;
  }

  void start() {
    repeat("renew", this::renewDue);
    repeat("ack", this::ackFinished);
  }

  private void repeat(String name, Step step) {
    Runnable loop =
        () -> {
          while (!Thread.currentThread().isInterrupted()) {
            try {
              step.run();
            } catch (InterruptedException _) {
              return;
            } catch (Throwable error) {
              LOG.log(WARNING, queue.name() + ": cannot " + name + " leases", error);
            }
          }
        };
    threads.add(Thread.ofPlatform().name("qwerq-" + name).daemon().start(loop));
  }

  /** Starts a job. The timeout may be null. */
  <T> void run(Job<T> job, Task<T> handler, Duration timeout) {
    var lease = new Lease(job);
    lease.handler = Thread.ofVirtual().unstarted(() -> handle(lease, job, handler));
    held.put(lease.id, lease);
    lease.handler.start();
    if (timeout != null) {
      Thread.ofVirtual().start(() -> watch(lease, timeout));
    }
  }

  /** Gives back a job that has not started, which uses no attempt. */
  void release(Delivery delivery) {
    var lease = new Lease(new Job<>(null, delivery, () -> true));
    lease.end();
    held.put(lease.id, lease);
    settle(lease, () -> fail(lease, new SnoozeException(Duration.ZERO)));
  }

  private <T> void handle(Lease lease, Job<T> job, Task<T> handler) {
    Message result;
    try {
      result = handler.call(job);
    } catch (Throwable error) {
      if (lease.end()) {
        settle(lease, () -> fail(lease, error));
      }
      return;
    }

    if (!lease.end()) {
      return;
    }
    if (result == null) {
      finished.add(lease);
      freeSlot.run();
    } else {
      settle(lease, () -> ackWithResult(lease, result));
    }
  }

  private void watch(Lease lease, Duration timeout) {
    try {
      if (lease.handler.join(timeout) || !lease.interrupt()) {
        return;
      }
    } catch (InterruptedException _) {
      return;
    }
    var reason = "the handler timed out after " + timeout.toMillis() + " ms";
    LOG.log(WARNING, describe(lease) + ": " + reason);
    settle(lease, () -> send(queue.service.retry, failure(lease, reason)));
  }

  /** Uses a new thread, because a handler may have left its own interrupted. */
  private void settle(Lease lease, Runnable request) {
    Runnable settlement =
        () -> {
          try {
            request.run();
          } catch (QueueException error) {
            LOG.log(WARNING, describe(lease) + " is not settled: " + error.getMessage());
          } finally {
            forget(lease);
            freeSlot.run();
          }
        };
    Thread.ofVirtual().start(settlement);
  }

  /** Stops renewing a lease. Unless its ack was confirmed by now, it is not acknowledged. */
  private void forget(Lease lease) {
    lease.job.acknowledged.complete(false);
    held.remove(lease.id);
  }

  private void fail(Lease lease, Throwable error) {
    if (error instanceof SnoozeException snooze) {
      send(queue.service.retry, failure(lease, "").setSnooze(true).setDelayMs(snooze.delayMillis));
      return;
    }

    LOG.log(WARNING, describe(lease) + " has failed", error);
    var stack = new StringWriter();
    error.printStackTrace(new PrintWriter(stack));
    var isRejected = error instanceof RejectException;
    var failure = failure(lease, isRejected ? "" + error.getMessage() : error.toString());
    failure.setStack(shortened(stack.toString()));
    send(isRejected ? queue.service.reject : queue.service.retry, failure);
  }

  private static Failure.Builder failure(Lease lease, String reason) {
    return Failure.newBuilder().setLease(lease.id).setError(shortened(reason));
  }

  private static String shortened(String text) {
    return text.substring(0, Math.min(text.length(), TEXT_MAX));
  }

  private void send(MethodDescriptor<Failure, Settled> method, Failure.Builder failure) {
    queue.client.call(method, failure.build());
  }

  private void ackFinished() throws InterruptedException {
    var batch = new ArrayList<>(List.of(finished.take()));
    finished.drainTo(batch, BATCH_MAX - 1);
    try {
      ack(batch, null);
    } finally {
      batch.forEach(this::forget);
    }
  }

  /** The broker makes a job with an invalid result a dead letter. Other errors fail the attempt. */
  private void ackWithResult(Lease lease, Message result) {
    try {
      ack(List.of(lease), result);
    } catch (QueueException error) {
      fail(lease, error);
    }
  }

  private void ack(List<Lease> batch, Message result) {
    var ids = batch.stream().map(lease -> lease.id).toList();
    var settled = queue.client.call(queue.service.ack, queue.service.ack(ids, result));
    var lost = Set.copyOf(settled.getLostList());
    batch.forEach(lease -> lease.job.acknowledged.complete(!lost.contains(lease.id)));
  }

  private void renewDue() throws InterruptedException {
    var due = held.values().stream().filter(Lease::needsRenewal).limit(BATCH_MAX).toList();
    if (due.isEmpty()) {
      Thread.sleep(TICK);
      return;
    }

    var request = qwerq.rpc.v1.Leases.newBuilder();
    due.forEach(lease -> request.addLeases(lease.id));
    var sentAt = System.nanoTime();
    Set<String> lost;
    try {
      var settled = queue.client.attempt(queue.service.renew, request.build(), RENEW_TIMEOUT);
      lost = Set.copyOf(settled.getLostList());
    } catch (StatusRuntimeException error) {
      if (!queue.client.isTemporary(error) && !Thread.currentThread().isInterrupted()) {
        LOG.log(WARNING, queue.name() + ": cannot renew leases: " + error.getMessage());
        due.forEach(lease -> lease.renewedAt = sentAt);
      }
      Client.pause();
      return;
    }

    for (var lease : due) {
      lease.renewedAt = sentAt;
      if (lost.contains(lease.id)) {
        lose(lease);
      }
    }
  }

  /** No other worker repeats a last attempt, so its handler may finish. */
  private void lose(Lease lease) {
    lease.isLost = true;
    if (!lease.hasEnded.get()) {
      LOG.log(WARNING, describe(lease) + " has lost its lease");
    }
    if (!lease.job.isLastAttempt() && lease.interrupt()) {
      settle(lease, () -> {});
    }
  }

  /**
   * Waits for the running jobs and their settlements, and ends the threads.
   *
   * @throws QueueException if a job has outlasted the grace period
   */
  void drain(Duration grace) throws InterruptedException {
    waitUntil(grace, () -> held.values().stream().allMatch(lease -> lease.hasEnded.get()));
    var reason = "the worker stopped before the handler had finished";
    var overdue = held.values().stream().filter(Lease::interrupt).toList();
    for (var lease : overdue) {
      settle(lease, () -> send(queue.service.retry, failure(lease, reason).setDelayMs(0)));
    }

    waitUntil(SETTLE_MAX, held::isEmpty);
    threads.forEach(Thread::interrupt);
    if (!held.isEmpty()) {
      LOG.log(WARNING, queue.name() + ": " + held.size() + " jobs are not settled, and may repeat");
      held.values().forEach(this::forget);
    }
    if (!overdue.isEmpty()) {
      throw new QueueException(
          "", overdue.size() + " jobs outlasted the grace period", false, null);
    }
  }

  private static void waitUntil(Duration most, BooleanSupplier isDone) throws InterruptedException {
    var started = System.nanoTime();
    while (!isDone.getAsBoolean()
        && most.compareTo(Duration.ofNanos(System.nanoTime() - started)) > 0) {
      Thread.sleep(TICK);
    }
  }

  private String describe(Lease lease) {
    return queue.name() + ": attempt " + lease.job.attempt() + " of " + lease.job.id();
  }
}
