package qwerq;

import java.time.Duration;

/** The settings of a worker for one consumer group. {@link #run} or {@link #start} starts it. */
public final class Worker<T, H extends Task<T>> {
  /** How long the JVM's shutdown waits for the code that follows {@link #run}. */
  private static final Duration CLEANUP_MAX = Duration.ofSeconds(5);

  private final Queue<?, T, H> queue;
  private final String group;
  private int concurrency = 1;
  private Duration timeout;
  private String from = "";
  private Runnable onReady = () -> {};

  Worker(Queue<?, T, H> queue, String group) {
    this.queue = queue;
    this.group = group;
  }

  /** Sets how many jobs run at once, each on a virtual thread. The default is 1. */
  public Worker<T, H> concurrency(int jobs) {
    if (jobs < 1) {
      throw new IllegalArgumentException("concurrency must be at least 1");
    }
    concurrency = jobs;
    return this;
  }

  /** Interrupts a handler after this time, and fails its attempt. By default there is no limit. */
  public Worker<T, H> timeout(Duration timeout) {
    this.timeout = timeout;
    return this;
  }

  /**
   * Sets where a new group starts: {@code beginning}, {@code end}, {@code offset=N} or {@code
   * time=2026-12-01T11:48:03Z}.
   */
  public Worker<T, H> from(String position) {
    from = position;
    return this;
  }

  /** Sets what to run once the broker has accepted the worker, such as a readiness probe. */
  public Worker<T, H> onReady(Runnable action) {
    onReady = action;
    return this;
  }

  /** Starts the worker in the background, for a framework that stops it by itself. */
  public RunningWorker start(H handler) {
    var settings = new RunningWorker.Settings(group, concurrency, timeout, from, onReady);
    return RunningWorker.start(queue, settings, handler);
  }

  /**
   * Handles jobs until SIGTERM, Ctrl-C, an interrupt, or the {@code close} of the queues, and then
   * stops gracefully.
   *
   * @throws QueueException if the broker refuses the worker, or a job outlasts the grace period
   */
  public void run(H handler) {
    var running = start(handler);
    var caller = Thread.currentThread();
    var hook = new Thread(() -> stopForShutdown(running, caller), "qwerq-shutdown");
    try {
      Runtime.getRuntime().addShutdownHook(hook);
    } catch (IllegalStateException _) {
      // The JVM is shutting down already.
      running.stop();
    }

    try {
      running.await();
    } finally {
      try {
        Runtime.getRuntime().removeShutdownHook(hook);
      } catch (IllegalStateException _) {
        // The hook is running, and has stopped the worker.
      }
    }
  }

  private static void stopForShutdown(RunningWorker running, Thread caller) {
    running.stop();
    running.join();
    try {
      caller.join(CLEANUP_MAX);
    } catch (InterruptedException _) {
      Thread.currentThread().interrupt();
    }
  }
}
