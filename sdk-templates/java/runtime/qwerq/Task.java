package qwerq;

import com.google.protobuf.Message;

/** What a worker runs: a {@link Handler} or a {@link ResultHandler}. Implement one of those. */
public interface Task<T> {
  /** Runs the job, and returns its result, or null if it has none. */
  Message call(Job<T> job) throws Exception;
}
