import com.example.queues.Queues;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.ForwardingClientCall.SimpleForwardingClientCall;
import io.grpc.ForwardingClientCallListener.SimpleForwardingClientCallListener;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.util.Arrays;
import java.util.Collections;
import qwerq.Options;
import qwerq.QueueException;
import shop.v1.Order;

/**
 * A publisher whose broker seems to lose its leadership after the first attempt of each single
 * publish. Before the first repeat, another thread publishes more than the broker remembers.
 */
final class LostReplies implements ClientInterceptor {
  private static final Order ORDER = Order.newBuilder().setId("o-1").build();

  private Thread flood;
  private int attempts;

  void main() throws InterruptedException {
    try (var q = Queues.connect(new Options().channel(channel -> channel.intercept(this)))) {
      flood = new Thread(() -> flood(q));
      q.orders().publish(ORDER);
      flood.join();
      q.jobs().publish(ORDER.toBuilder().setCustomer("x".repeat(2 << 20)).build());
    } catch (QueueException error) {
      IO.println("failed " + error.code() + " " + error.maybeStored());
    }
  }

  private static void flood(Queues q) {
    for (var batch = 0; batch < 7; batch++) {
      q.orders().publishAtomic(Collections.nCopies(10_000, ORDER));
    }
  }

  @Override
  public <Q, R> ClientCall<Q, R> interceptCall(
      MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
    if (!method.getBareMethodName().equals("Publish")) {
      return next.newCall(method, options);
    }
    attempts++;
    if (attempts == 2) {
      flood.start();
      while (flood.isAlive() && !isHeldBack(flood)) {
        Thread.yield();
      }
    }
    var call = next.newCall(method, options);
    return attempts % 2 == 1 ? endingWithNotLeader(call) : call;
  }

  private static boolean isHeldBack(Thread thread) {
    return Arrays.stream(thread.getStackTrace()).anyMatch(it -> it.getMethodName().equals("wait"));
  }

  private static <Q, R> ClientCall<Q, R> endingWithNotLeader(ClientCall<Q, R> call) {
    return new SimpleForwardingClientCall<>(call) {
      @Override
      public void start(Listener<R> listener, Metadata headers) {
        super.start(endingWithNotLeader(listener), headers);
      }
    };
  }

  private static <R> ClientCall.Listener<R> endingWithNotLeader(ClientCall.Listener<R> listener) {
    return new SimpleForwardingClientCallListener<>(listener) {
      @Override
      public void onClose(Status status, Metadata trailers) {
        var error = new Metadata();
        error.put(Metadata.Key.of("qwerq-error", Metadata.ASCII_STRING_MARSHALLER), "not-leader");
        super.onClose(Status.UNAVAILABLE, error);
      }
    };
  }
}
