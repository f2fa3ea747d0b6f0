import java.util.concurrent.CountDownLatch;
import queues.Queues;

/** The Java part of the conversation: it decodes so many messages, and publishes them again. */
final class Conversation {
  static void main(String[] args) throws InterruptedException {
    var left = new CountDownLatch(Integer.parseInt(args[0]));
    try (var q = Queues.connect()) {
      q.fromRust()
          .group("go")
          .start(job -> {
            q.againRust().publish(job.body());
            left.countDown();
          });
      left.await();
    }
  }
}
