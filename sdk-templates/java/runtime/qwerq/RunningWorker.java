package qwerq;

import static java.lang.System.Logger.Level.ERROR;
import static java.lang.System.Logger.Level.INFO;
import static java.lang.System.Logger.Level.WARNING;
import static qwerq.Client.LOG;

import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import qwerq.rpc.v1.TakeRequest;

/** A worker that has started. One thread takes as many jobs as it can start at once. */
public final class RunningWorker implements AutoCloseable {
  /** The timeout is null if there is none. */
  record Settings(String group, int concurrency, Duration timeout, String from, Runnable onReady) {}

  /** A cancelled Take can lose its messages, so a worker that stops waits for it to end. */
  private static final int WAIT_MILLIS = 1000;

  private static final int TAKE_MAX = 1000;
  private static final Duration TAKE_TIMEOUT = Duration.ofSeconds(10);
  private static final Duration STARTUP_MAX = Duration.ofSeconds(30);

  private final Queue<?, ?, ?> queue;
  private final Settings settings;
  private final Semaphore slots;
  private final Leases leases;
  private final long started = System.nanoTime();
  private final CompletableFuture<Void> ended = new CompletableFuture<>();
  private volatile boolean isStopping;
  private boolean isReady;

  /** The last warning, so that it is not logged for each request or message. */
  private String warned = "";

  private boolean isWaiting;

  private RunningWorker(Queue<?, ?, ?> queue, Settings settings) {
    this.queue = queue;
    this.settings = settings;
    slots = new Semaphore(settings.concurrency());
    leases = new Leases(queue, slots::release);
  }

  static <T> RunningWorker start(Queue<?, T, ?> queue, Settings settings, Task<T> handler) {
    var worker = new RunningWorker(queue, settings);
    Consumer<Service.Taken> begin =
        taken -> {
          var job = new Job<>(queue.taken.cast(taken.body()), taken.delivery(), worker::isStopping);
          worker.leases.run(job, handler, settings.timeout());
        };
    queue.client.workers.add(worker);
    // Handlers that keep every core busy cannot starve a platform thread.
    Thread.ofPlatform().name("qwerq-" + queue.name()).daemon(false).start(() -> worker.run(begin));
    return worker;
  }

  /** Starts a graceful shutdown, and returns at once. */
  public void stop() {
    isStopping = true;
  }

  /** Returns whether the worker is shutting down, or has ended. */
  public boolean isStopping() {
    return isStopping;
  }

  /**
   * Waits until the worker has ended. An interrupt stops it gracefully, and stays set.
   *
   * @throws QueueException if the broker refused the worker, or a job outlasted the grace period
   */
  public void await() {
    try {
      ended.get();
    } catch (InterruptedException _) {
      stop();
      join();
      Thread.currentThread().interrupt();
    } catch (ExecutionException _) {
      // It is thrown below.
    }

    if (ended.isCompletedExceptionally()) {
      var cause = ended.exceptionNow();
      var code = cause instanceof QueueException refusal ? refusal.code() : "";
      throw new QueueException(code, queue.name() + ": " + cause.getMessage(), false, cause);
    }
  }

  /** Stops the worker gracefully, and waits as {@link #await} does. */
  @Override
  public void close() {
    stop();
    await();
  }

  /** Waits until the worker has ended, whether it has failed or not. */
  void join() {
    ended.exceptionally(_ -> null).join();
  }

  private void run(Consumer<Service.Taken> begin) {
    try {
      try {
        leases.start();
        takeUntilStopped(begin);
      } finally {
        isStopping = true;
        leases.drain(queue.client.grace);
      }
      ended.complete(null);
    } catch (Throwable error) {
      LOG.log(ERROR, "the worker of " + queue.name() + " has failed", error);
      ended.completeExceptionally(error);
    } finally {
      queue.client.workers.remove(this);
    }
  }

  private void takeUntilStopped(Consumer<Service.Taken> begin) throws InterruptedException {
    while (!isStopping) {
      if (!slots.tryAcquire(100, TimeUnit.MILLISECONDS)) {
        continue;
      }
      var free = 1 + slots.drainPermits();
      var jobs = take(Math.min(free, TAKE_MAX));
      slots.release(free - jobs.size());

      for (var job : jobs) {
        if (!job.delivery().getWarning().isEmpty()) {
          warn(job.delivery().getWarning());
        }
        if (job.delivery().getSkipped() > 0) {
          warn("retention removed " + job.delivery().getSkipped() + " unread messages");
        }
        if (isStopping) {
          leases.release(job.delivery());
        } else {
          begin.accept(job);
        }
      }
    }
  }

  /** Returns no jobs after an error that can pass. */
  private List<Service.Taken> take(int max) {
    var request =
        TakeRequest.newBuilder()
            .setGroup(settings.group())
            .setClient(queue.client.identity)
            .addAllReads(queue.reads)
            .setFrom(settings.from())
            .setMax(max)
            .setWaitMs(isReady ? WAIT_MILLIS : 0)
            .build();
    List<Service.Taken> jobs;
    try {
      jobs = Service.jobs(queue.client.attempt(queue.service.take, request, TAKE_TIMEOUT));
    } catch (StatusRuntimeException error) {
      if (!canPass(error)) {
        throw QueueException.of(error, false);
      }
      warn("waiting, because a Take has failed: " + QueueException.describe(error));
      isWaiting = true;
      Client.pause();
      return List.of();
    }

    if (isWaiting) {
      LOG.log(INFO, queue.name() + ": the worker is running");
      isWaiting = false;
      warned = "";
    }
    if (!isReady) {
      isReady = true;
      Thread.ofVirtual().start(settings.onReady());
    }
    return jobs;
  }

  /** A worker may start before its queue is applied, but it fails if the queue is deleted. */
  private boolean canPass(StatusRuntimeException error) {
    if (QueueException.codeOf(error).equals("queue-not-found")) {
      return !isReady;
    }
    var isStarting = System.nanoTime() - started < STARTUP_MAX.toNanos();
    return queue.client.isTemporary(error) && (isStarting || queue.client.hasReachedBroker());
  }

  private void warn(String warning) {
    if (!warning.equals(warned)) {
      LOG.log(WARNING, queue.name() + ": " + warning);
      warned = warning;
    }
  }
}
