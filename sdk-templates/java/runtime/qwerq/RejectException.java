package qwerq;

/** Thrown by a handler to give up a job at once. By default, it becomes a dead letter. */
public final class RejectException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** The reason is stored with the dead letter. */
  public RejectException(String reason) {
    super(reason);
  }

  /** The reason and the stack of the cause are stored with the dead letter. */
  public RejectException(String reason, Throwable cause) {
    super(reason, cause);
  }
}
