package qwerq;

import io.grpc.CallOptions;
import io.grpc.ChannelCredentials;
import io.grpc.Context;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.StatusRuntimeException;
import io.grpc.TlsChannelCredentials;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.MetadataUtils;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.ConnectException;
import java.net.UnknownHostException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import javax.net.ssl.SSLHandshakeException;

/** The connections behind a generated {@code Queues}. It repeats requests through a failover. */
public final class Client implements AutoCloseable {
  static final System.Logger LOG = System.getLogger("qwerq");

  /** The largest message, and room for what a response adds to it. */
  private static final int RESPONSE_BYTES_MAX = 17 << 20;

  private static final Duration ATTEMPT_TIMEOUT = Duration.ofSeconds(10);
  private static final Duration RETRY_DELAY = Duration.ofMillis(200);

  /** How long a request is repeated. The broker remembers a publish for longer. */
  private static final Duration OUTAGE_MAX = Duration.ofMinutes(2);

  /** The same for a client that has never reached a broker, and may have a wrong address. */
  private static final Duration FIRST_CONTACT_MAX = Duration.ofSeconds(10);

  /** How the broker lists this client: {@code NAME} or {@code NAME/VERSION}. */
  final String identity;

  final Duration grace;
  final Set<RunningWorker> workers = ConcurrentHashMap.newKeySet();

  private final List<ManagedChannel> channels = new ArrayList<>();
  private final Map<String, RetryKeys> retryKeys = new ConcurrentHashMap<>();
  private final AtomicInteger current = new AtomicInteger();
  private volatile boolean hasReachedBroker;

  /** Prepares a channel for each address. The first request opens a connection. */
  public Client(Options options) {
    identity = options.version.isEmpty() ? options.name : options.name + "/" + options.version;
    grace = options.grace;

    var headers = new Metadata();
    if (options.token != null) {
      var key = Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
      headers.put(key, "Bearer " + options.token);
    }
    var credentials = credentials(options);
    for (var address : options.addresses.replaceAll("qwerqs?://", "").split(",")) {
      var builder =
          Grpc.newChannelBuilder("dns:///" + withPort(address.strip()), credentials)
              .maxInboundMessageSize(RESPONSE_BYTES_MAX)
              .keepAliveTime(10, TimeUnit.SECONDS)
              .keepAliveTimeout(10, TimeUnit.SECONDS)
              .disableServiceConfigLookUp()
              .intercept(MetadataUtils.newAttachHeadersInterceptor(headers));
      options.channel.accept(builder);
      channels.add(builder.build());
    }
  }

  private static String withPort(String address) {
    return address.matches(".*:\\d+") ? address : address + ":9880";
  }

  private static ChannelCredentials credentials(Options options) {
    if (!options.addresses.contains("qwerqs://")) {
      return InsecureChannelCredentials.create();
    }
    if (options.tlsCa == null) {
      return TlsChannelCredentials.create();
    }
    try {
      return TlsChannelCredentials.newBuilder().trustManager(options.tlsCa.toFile()).build();
    } catch (IOException error) {
      throw new UncheckedIOException("cannot read the CA in " + options.tlsCa, error);
    }
  }

  /** Sends a request until the broker answers it. The request must be safe to repeat. */
  <Q, R> R call(MethodDescriptor<Q, R> method, Q request) {
    var started = System.nanoTime();
    var mayHaveArrived = false;
    while (true) {
      try {
        return attempt(method, request, ATTEMPT_TIMEOUT);
      } catch (StatusRuntimeException error) {
        mayHaveArrived |= mayHaveArrived(error);
        var patience = hasReachedBroker ? OUTAGE_MAX : FIRST_CONTACT_MAX;
        if (!isTemporary(error) || System.nanoTime() - started > patience.toNanos()) {
          throw QueueException.of(error, mayHaveArrived);
        }
        pause();
      }
    }
  }

  /** Sends a request once. After a temporary error, the next one goes to the next address. */
  <Q, R> R attempt(MethodDescriptor<Q, R> method, Q request, Duration timeout) {
    var at = current.get();
    try {
      var options = CallOptions.DEFAULT.withDeadlineAfter(timeout);
      var response = ClientCalls.blockingUnaryCall(channels.get(at), method, options, request);
      hasReachedBroker = true;
      return response;
    } catch (StatusRuntimeException error) {
      if (!QueueException.codeOf(error).isEmpty()) {
        hasReachedBroker = true;
      }
      var next = (at + 1) % channels.size();
      if (isTemporary(error) && current.compareAndSet(at, next)) {
        // By itself, gRPC would wait for up to two minutes between attempts to connect.
        channels.get(next).resetConnectBackoff();
      }
      throw error;
    }
  }

  /** Each queue has its own numbers, so that one that refuses publishes holds up no other. */
  RetryKeys retryKeys(String queue) {
    return retryKeys.computeIfAbsent(queue, _ -> new RetryKeys());
  }

  boolean hasReachedBroker() {
    return hasReachedBroker;
  }

  /** Returns whether a request that has failed in this thread should be repeated. */
  boolean isTemporary(StatusRuntimeException error) {
    var isAbandoned = Thread.currentThread().isInterrupted() || Context.current().isCancelled();
    if (isAbandoned || channels.getFirst().isShutdown()) {
      return false;
    }
    return switch (error.getStatus().getCode()) {
      case UNAVAILABLE, DEADLINE_EXCEEDED -> true;
      // A connection that breaks in the middle of a response causes these too.
      case CANCELLED, INTERNAL, UNKNOWN -> QueueException.codeOf(error).isEmpty();
      default -> false;
    };
  }

  private static boolean mayHaveArrived(StatusRuntimeException error) {
    var code = QueueException.codeOf(error);
    if (!code.isEmpty()) {
      // A node may lose its leadership, or stop, while it commits the request.
      return code.equals("timeout") || code.equals("not-leader") || code.equals("draining");
    }
    for (var cause = error.getCause(); cause != null; cause = cause.getCause()) {
      if (cause instanceof ConnectException
          || cause instanceof UnknownHostException
          || cause instanceof SSLHandshakeException) {
        return false;
      }
    }
    return true;
  }

  /** Waits before a request is repeated. An interrupt ends the wait, and stays set. */
  static void pause() {
    LockSupport.parkNanos(RETRY_DELAY.toNanos());
  }

  /** Stops all workers gracefully, and closes the connections. */
  @Override
  public void close() {
    var running = List.copyOf(workers);
    running.forEach(RunningWorker::stop);
    running.forEach(RunningWorker::join);
    channels.forEach(ManagedChannel::shutdown);
  }
}
