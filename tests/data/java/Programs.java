import com.example.queues.JobsSubset;
import com.example.queues.Queues;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import qwerq.Job;
import qwerq.Options;
import qwerq.QueueException;
import qwerq.RejectException;
import qwerq.SnoozeException;
import qwerq.rpc.v1.PublishOptions;
import shop.v1.Line;
import shop.v1.Order;

/** The programs of tests/clients/slow/java.rs. The first argument chooses one. */
final class Programs {
  private static final AtomicBoolean HAS_SNOOZED = new AtomicBoolean();

  static void main(String[] args) throws Exception {
    var options = new Options().name("shop").version("1.4");
    if (args.length > 1) {
      options.grace(Duration.ofSeconds(Long.parseLong(args[1])));
    }
    try (var q = Queues.connect(options)) {
      switch (args[0]) {
        case "publish" -> publish(q);
        case "publish-until-told" -> publishUntilTold(q);
        case "outcomes" -> outcomes(q);
        case "long-jobs" -> longJobs(q);
        case "orders" -> orders(q);
        default -> throw new IllegalArgumentException(args[0]);
      }
    } catch (QueueException error) {
      IO.println("failed " + error.code() + " " + error.maybeStored() + ": " + error.getMessage());
    }
    // After SIGTERM, the JVM would exit with 143.
    Runtime.getRuntime().halt(0);
  }

  private static Order order(String id) {
    return Order.newBuilder().setId(id).build();
  }

  private static void publish(Queues q) {
    var options = PublishOptions.newBuilder().setIdempotencyKey("o-1").build();
    for (var _ : List.of(1, 2)) {
      IO.println("duplicate " + q.orders().publish(order("o-1"), options).getDuplicate());
    }
    IO.println("batch " + q.orders().publishAtomic(List.of(order("o-2"), order("o-3"))).size());

    q.orders().publish(order("large").toBuilder().setCustomer("x".repeat(16_711_000)).build());
    var large = new CompletableFuture<Integer>();
    q.orders()
        .group("default")
        .start(job -> {
          if (job.body().getId().equals("large")) {
            large.complete(job.body().getCustomer().length() >> 20);
          }
        });
    IO.println("received " + large.join() + " MiB");
    q.jobs().publish(order("x".repeat(2 << 20)));
  }

  /** Publishes numbered orders until the one with the id `stop` has arrived on `jobs`. */
  private static void publishUntilTold(Queues q) throws InterruptedException {
    var told = new CountDownLatch(1);
    q.jobs()
        .billing()
        .start(_ -> {
          told.countDown();
          return null;
        });
    var count = 0;
    for (; told.getCount() > 0; count++) {
      if (q.orders().publish(order("o-" + count)).getDuplicate()) {
        throw new AssertionError("a repeated publish is reported as a duplicate");
      }
      if (count == 0) {
        IO.println("publishing");
      }
    }
    IO.println(count);
  }

  private static void outcomes(Queues q) {
    IO.println("started");
    q.jobs().billing().timeout(Duration.ofSeconds(5)).run(Programs::outcome);
  }

  private static Line outcome(Job<JobsSubset> job) throws InterruptedException {
    var id = job.body().getId();
    if (id.equals("snoozes") && !HAS_SNOOZED.getAndSet(true)) {
      throw new SnoozeException(Duration.ofMillis(10));
    }
    switch (id) {
      case "throws" -> throw new IllegalStateException("no such customer");
      case "overflows" -> throw new StackOverflowError("too deep");
      case "rejects" -> throw new RejectException("not an order");
      case "hangs" -> waitForInterrupt(job);
      default -> IO.println(id + " on attempt " + job.attempt());
    }
    return Line.newBuilder().setArticle("receipt of " + id).build();
  }

  private static void waitForInterrupt(Job<JobsSubset> job) {
    try {
      new CountDownLatch(1).await();
    } catch (InterruptedException _) {
      IO.println(job.body().getId() + " is interrupted on attempt " + job.attempt());
    }
  }

  /** A job runs until its worker stops, and `hangs` until it is interrupted. */
  private static void longJobs(Queues q) {
    q.jobs()
        .billing()
        .concurrency(4)
        .onReady(() -> IO.println("ready"))
        .run(job -> {
          IO.println(job.body().getId() + " starts attempt " + job.attempt());
          if (job.body().getId().equals("hangs")) {
            waitForInterrupt(job);
          }
          while (!job.isStopping()) {
            Thread.sleep(20);
          }
          return null;
        });
    IO.println("stopped");
  }

  /** The worker that tests/clients/disturbances.rs describes. */
  private static void orders(Queues q) {
    q.orders()
        .group("default")
        .concurrency(100)
        .onReady(() -> IO.println("ready"))
        .run(job -> {
          var id = job.body().getId();
          IO.println("works " + id + " " + micros());
          if (id.equals("poison")) {
            throw new IllegalStateException("no such customer");
          }
          job.acknowledged()
              .thenAccept(isConfirmed -> {
                if (isConfirmed) {
                  IO.println("acked " + id + " " + micros());
                }
              });
        });
  }

  private static long micros() {
    return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
  }
}
