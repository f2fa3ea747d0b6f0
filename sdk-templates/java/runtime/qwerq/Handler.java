package qwerq;

import com.google.protobuf.Message;

/** Handles the jobs of a queue. */
@FunctionalInterface
public interface Handler<T> extends Task<T> {
  /**
   * Returning acknowledges the job. {@link RejectException} gives it up, {@link SnoozeException}
   * postpones it, and anything else that is thrown causes a retry.
   */
  void handle(Job<T> job) throws Exception;

  @Override
  default Message call(Job<T> job) throws Exception {
    handle(job);
    return null;
  }
}
