package qwerq;

import com.google.protobuf.Message;

/** Handles the jobs of a queue whose contract has a result type. */
@FunctionalInterface
public interface ResultHandler<T, R extends Message> extends Task<T> {
  /** Like {@link Handler#handle}, but returns the result that the job's record keeps. */
  R handle(Job<T> job) throws Exception;

  @Override
  default Message call(Job<T> job) throws Exception {
    return handle(job);
  }
}
