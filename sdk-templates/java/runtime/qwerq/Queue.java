package qwerq;

import com.google.protobuf.Message;
import io.grpc.ServiceDescriptor;
import java.util.ArrayList;
import java.util.List;
import qwerq.rpc.v1.PublishOptions;
import qwerq.rpc.v1.Published;
import qwerq.rpc.v1.PublishedBatch;

/**
 * A typed queue. It is safe to share between threads.
 *
 * @param <P> the message that is published
 * @param <T> the message that a handler receives, which differs only with a {@code subset}
 * @param <H> the handler
 */
public class Queue<P extends Message, T, H extends Task<T>> {
  final Client client;
  final Service service;
  final Class<T> taken;
  final List<String> reads;
  private final String name;
  private final RetryKeys retryKeys;

  /** For generated code. */
  protected Queue(
      Client client, String name, ServiceDescriptor service, Class<T> taken, List<String> reads) {
    this.client = client;
    this.name = name;
    this.service = new Service(service);
    this.taken = taken;
    this.reads = reads;
    this.retryKeys = client.retryKeys(name);
  }

  /** Returns the queue's name on the broker. */
  public final String name() {
    return name;
  }

  /**
   * Publishes a message, and returns once it is durable. Through an outage of up to two minutes,
   * the request is repeated, and the message is stored once.
   *
   * @throws QueueException if the broker refuses the message, or does not answer
   */
  public final Published publish(P body) {
    return publish(body, PublishOptions.getDefaultInstance());
  }

  /** Publishes a message with options, such as headers, an ordering key or a delay. */
  public final Published publish(P body, PublishOptions options) {
    var number = retryKeys.begin(1);
    try {
      return client.call(service.publish, message(body, options, number));
    } finally {
      retryKeys.end(number);
    }
  }

  /**
   * Stores all of the messages or none, with one request. Returns their results in order.
   *
   * @throws QueueException if the broker refuses a message, or does not answer
   */
  public final List<Published> publishAtomic(List<P> bodies) {
    if (bodies.isEmpty()) {
      return List.of();
    }
    var first = retryKeys.begin(bodies.size());
    try {
      var messages = new ArrayList<Message>();
      for (var body : bodies) {
        messages.add(message(body, PublishOptions.getDefaultInstance(), first + messages.size()));
      }
      var response = client.call(service.publishBatch, service.atomicBatch(messages));
      return response.getResultsList().stream().map(PublishedBatch.Result::getPublished).toList();
    } finally {
      retryKeys.end(first);
    }
  }

  private Message message(P body, PublishOptions options, long number) {
    var completed = options.toBuilder().setClient(client.identity);
    if (options.getIdempotencyKey().isEmpty()) {
      completed.setIdempotencyKey(retryKeys.key(number));
    }
    return service.message(body, completed.build());
  }

  /** Returns a worker for a consumer group. A queue without groups has {@code default}. */
  public final Worker<T, H> group(String group) {
    return new Worker<>(this, group);
  }
}
