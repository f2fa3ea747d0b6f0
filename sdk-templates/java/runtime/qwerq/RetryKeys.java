package qwerq;

import java.security.SecureRandom;
import java.util.Base64;
import java.util.TreeSet;

/**
 * Numbers the publishes of one client, so that the broker stores a repeated one once. The section
 * "Retried publishes" of the protocol's reference defines the keys.
 */
final class RetryKeys {
  private final String client;

  /** The first number of each publish that may still be repeated. */
  private final TreeSet<Long> open = new TreeSet<>();

  private long next = 1;

  RetryKeys() {
    var random = new byte[6];
    new SecureRandom().nextBytes(random);
    client = Base64.getUrlEncoder().encodeToString(random);
  }

  /** Reserves a number for each of some messages, and returns the first. */
  synchronized long begin(int count) {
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
  }
}
