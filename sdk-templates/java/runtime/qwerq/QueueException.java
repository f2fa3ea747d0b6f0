package qwerq;

import io.grpc.Metadata;
import io.grpc.Status;

/** A request that the broker refused or did not answer, or a worker that failed. */
public final class QueueException extends RuntimeException {
  private static final long serialVersionUID = 1;
  private static final Metadata.Key<String> CODE =
      Metadata.Key.of("qwerq-error", Metadata.ASCII_STRING_MARSHALLER);

  private final String code;
  private final boolean maybeStored;

  QueueException(String code, String message, boolean maybeStored, Throwable cause) {
    super(message, cause);
    this.code = code;
    this.maybeStored = maybeStored;
  }

  /** Wraps the error of a gRPC call. */
  static QueueException of(Throwable error, boolean maybeStored) {
    var note = maybeStored ? "; the request may have taken effect" : "";
    return new QueueException(codeOf(error), describe(error) + note, maybeStored, error);
  }

  /** Returns the broker's message, or else the status and its cause, which names the address. */
  static String describe(Throwable error) {
    if (!codeOf(error).isEmpty()) {
      return Status.fromThrowable(error).getDescription();
    }
    var cause = error.getCause();
    return error.getMessage() + (cause == null ? "" : " (" + cause.getMessage() + ")");
  }

  /** Returns the name of the broker's error, or an empty string if it did not answer. */
  static String codeOf(Throwable error) {
    var trailers = Status.trailersFromThrowable(error);
    var code = trailers == null ? null : trailers.get(CODE);
    return code == null ? "" : code;
  }

  /**
   * Returns the stable name of the broker's error, such as {@code queue-full}. It is empty if the
   * error does not come from the broker.
   */
  public String code() {
    return code;
  }

  /** Returns whether the broker may have stored the message. */
  public boolean maybeStored() {
    return maybeStored;
  }
}
