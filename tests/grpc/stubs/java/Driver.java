import io.grpc.ChannelCredentials;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.Metadata;
import io.grpc.StatusRuntimeException;
import io.grpc.TlsChannelCredentials;
import io.grpc.stub.MetadataUtils;
import java.io.File;
import java.io.IOException;
import queues.OrdersGrpc;
import queues.OrdersMessage;
import qwerq.rpc.v1.Leases;
import qwerq.rpc.v1.TakeRequest;
import shop.v1.Order;

/** Runs each line of its input on the stubs of grpc-java. slow/stubs.rs defines the lines. */
final class Driver {
  static void main(String[] args) throws IOException {
    ChannelCredentials credentials =
        args[2].isEmpty()
            ? InsecureChannelCredentials.create()
            : TlsChannelCredentials.newBuilder().trustManager(new File(args[2])).build();
    var headers = new Metadata();
    var authorization = Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
    headers.put(authorization, "Bearer " + args[1]);
    var channel = Grpc.newChannelBuilder(args[0], credentials).build();
    var orders =
        OrdersGrpc.newBlockingStub(channel)
            .withInterceptors(MetadataUtils.newAttachHeadersInterceptor(headers));

    for (var line = IO.readln(); line != null; line = IO.readln()) {
      try {
        IO.println(run(orders, line.split(" ")));
      } catch (StatusRuntimeException error) {
        IO.println("error " + error.getMessage());
      }
    }
  }

  private static String run(OrdersGrpc.OrdersBlockingStub orders, String[] words) {
    switch (words[0]) {
      case "publish" -> {
        var order = Order.newBuilder().setId(words[1]).setTotalCents(Long.parseLong(words[2]));
        orders.publish(OrdersMessage.newBuilder().setBody(order).build());
        return "published";
      }
      case "take" -> {
        var request = TakeRequest.newBuilder().setLeaseMs(Long.parseLong(words[1])).setWaitMs(200);
        for (var job : orders.take(request.build()).getJobsList()) {
          var delivery = job.getDelivery();
          return job.getBody().getId() + " " + delivery.getAttempt() + " " + delivery.getLease();
        }
        return "none";
      }
      default -> {
        var leases = Leases.newBuilder().addLeases(words[1]).build();
        var settled = words[0].equals("renew") ? orders.renew(leases) : orders.ack(leases);
        return "lost " + settled.getLostCount();
      }
    }
  }
}
