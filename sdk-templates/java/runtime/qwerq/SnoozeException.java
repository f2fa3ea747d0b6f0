package qwerq;

import java.time.Duration;

/** Thrown by a handler to run a job again later, without using an attempt. */
public final class SnoozeException extends RuntimeException {
  private static final long serialVersionUID = 1;

  final long delayMillis;

  /** With a delay of zero, the job is released to another worker at once. */
  public SnoozeException(Duration delay) {
    super("snoozed for " + delay);
    delayMillis = Math.max(0, delay.toMillis());
  }
}
