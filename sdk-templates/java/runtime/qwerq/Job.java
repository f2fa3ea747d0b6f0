package qwerq;

import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.BooleanSupplier;
import qwerq.rpc.v1.Delivery;

/** One delivery of a message to a handler. */
public final class Job<T> {
  private final T body;
  private final Delivery delivery;
  private final BooleanSupplier isStopping;
  final CompletableFuture<Boolean> acknowledged = new CompletableFuture<>();

  Job(T body, Delivery delivery, BooleanSupplier isStopping) {
    this.body = body;
    this.delivery = delivery;
    this.isStopping = isStopping;
  }

  /** Returns the message. */
  public T body() {
    return body;
  }

  /** Returns the message's id, which is the same in every attempt. */
  public String id() {
    return delivery.getId();
  }

  /** Returns the number of this attempt, counted from 1. */
  public int attempt() {
    return delivery.getAttempt();
  }

  /** Returns whether a failure would be final. */
  public boolean isLastAttempt() {
    return delivery.getLastAttempt();
  }

  /** Returns the message's headers, such as {@code traceparent}. */
  public Map<String, String> headers() {
    return delivery.getHeadersMap();
  }

  /** Returns the rest of what the broker knows, such as the ordering key and the lane. */
  public Delivery delivery() {
    return delivery;
  }

  /** Returns whether the worker is stopping. A long job can then snooze instead of going on. */
  public boolean isStopping() {
    return isStopping.getAsBoolean();
  }

  /**
   * Completes after the handler has ended, with whether the broker has confirmed an ack. Do not
   * wait for it in the handler.
   */
  public CompletionStage<Boolean> acknowledged() {
    return acknowledged.thenApplyAsync(isConfirmed -> isConfirmed);
  }
}
