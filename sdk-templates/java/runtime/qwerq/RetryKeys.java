package qwerq;

import java.security.SecureRandom;
import java.util.Base64;
import java.util.TreeSet;

/**
 * Numbers a client's publishes to one queue, so that the broker stores a repeated one once. The
 * section "Retried publishes" of the protocol's reference defines the keys.
 */
final class RetryKeys {
  /** The broker remembers only this many of a client's latest numbers. */
  private static final int WINDOW = 65_536;

  private final String client;

  /** The first number of each publish that may still be repeated. */
  private final TreeSet<Long> open = new TreeSet<>();

  private long next = 1;

  RetryKeys() {
    var random = new byte[6];
    new SecureRandom().nextBytes(random);
    client = Base64.getUrlEncoder().encodeToString(random);
  }

  /**
   * Reserves a number for each of some messages, and returns the first. It waits while they would
   * make the broker forget a publish that may still be repeated.
   */
  synchronized long begin(int count) {
    try {
      while (!open.isEmpty() && next + count - open.first() > WINDOW) {
        wait();
      }
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
      throw new QueueException("", "interrupted before the publish was sent", false, error);
    }
    var first = next;
    next += count;
    open.add(first);
    return first;
  }

  /** Returns the key for a reserved number. */
  synchronized String key(long number) {
    return "\1" + client + number + "." + (number - open.first());
  }

  /** Lets the broker forget the numbers of a publish. */
  synchronized void end(long first) {
    open.remove(first);
    notifyAll();
  }
}
