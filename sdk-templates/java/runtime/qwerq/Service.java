package qwerq;

import com.google.protobuf.Descriptors.FieldDescriptor;
import com.google.protobuf.Message;
import io.grpc.MethodDescriptor;
import io.grpc.ServiceDescriptor;
import java.util.List;
import qwerq.rpc.v1.Delivery;
import qwerq.rpc.v1.Failure;
import qwerq.rpc.v1.PublishOptions;
import qwerq.rpc.v1.Published;
import qwerq.rpc.v1.PublishedBatch;
import qwerq.rpc.v1.Settled;
import qwerq.rpc.v1.TakeRequest;

/**
 * The gRPC methods of one queue. Each queue has its own classes for their messages, but with the
 * same field names, so this class fills them in by reflection.
 */
final class Service {
  /** A message from Take. */
  record Taken(Message body, Delivery delivery) {}

  final MethodDescriptor<Message, Published> publish;
  final MethodDescriptor<Message, PublishedBatch> publishBatch;
  final MethodDescriptor<TakeRequest, Message> take;
  final MethodDescriptor<qwerq.rpc.v1.Leases, Settled> renew;
  final MethodDescriptor<Message, Settled> ack;
  final MethodDescriptor<Failure, Settled> retry;
  final MethodDescriptor<Failure, Settled> reject;

  Service(ServiceDescriptor service) {
    publish = method(service, "Publish");
    publishBatch = method(service, "PublishBatch");
    take = method(service, "Take");
    renew = method(service, "Renew");
    ack = method(service, "Ack");
    retry = method(service, "Retry");
    reject = method(service, "Reject");
  }

  Message message(Message body, PublishOptions options) {
    var request = builder(publish);
    request.setField(field(request, "body"), body);
    return request.setField(field(request, "options"), options).build();
  }

  Message atomicBatch(List<Message> messages) {
    var request = builder(publishBatch);
    request.setField(field(request, "messages"), messages);
    return request.setField(field(request, "atomic"), true).build();
  }

  /** The result may be null. */
  Message ack(List<String> leases, Message result) {
    var request = builder(ack);
    if (result != null) {
      request.setField(field(request, "result"), result);
    }
    return request.setField(field(request, "leases"), leases).build();
  }

  static List<Taken> jobs(Message response) {
    var jobs = (List<?>) get(response, "jobs");
    return jobs.stream()
        .map(Message.class::cast)
        .map(job -> new Taken((Message) get(job, "body"), (Delivery) get(job, "delivery")))
        .toList();
  }

  private static Object get(Message message, String name) {
    return message.getField(message.getDescriptorForType().findFieldByName(name));
  }

  private static FieldDescriptor field(Message.Builder builder, String name) {
    return builder.getDescriptorForType().findFieldByName(name);
  }

  private static Message.Builder builder(MethodDescriptor<Message, ?> method) {
    var marshaller = (MethodDescriptor.PrototypeMarshaller<Message>) method.getRequestMarshaller();
    return marshaller.getMessagePrototype().newBuilderForType();
  }

  @SuppressWarnings("unchecked") // The types are those of the service that `gen` writes.
  private static <Q, R> MethodDescriptor<Q, R> method(ServiceDescriptor service, String name) {
    var found = service.getMethods().stream().filter(it -> name.equals(it.getBareMethodName()));
    return (MethodDescriptor<Q, R>) found.findFirst().orElseThrow();
  }
}
