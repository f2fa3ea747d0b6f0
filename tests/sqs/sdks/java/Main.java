import java.io.PrintStream;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.awscore.retry.AwsRetryStrategy;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.sqs.SqsClient;
import software.amazon.awssdk.services.sqs.model.DeleteMessageBatchRequestEntry;
import software.amazon.awssdk.services.sqs.model.Message;
import software.amazon.awssdk.services.sqs.model.MessageAttributeValue;
import software.amazon.awssdk.services.sqs.model.MessageSystemAttributeName;
import software.amazon.awssdk.services.sqs.model.QueueAttributeName;
import software.amazon.awssdk.services.sqs.model.QueueDoesNotExistException;
import software.amazon.awssdk.services.sqs.model.SendMessageBatchRequestEntry;

/** Uses the SQS port through the AWS SDK for Java. ../../slow/sdks.rs has what it must print. */
final class Main {
  private static final PrintStream OUT = new PrintStream(System.out, true, StandardCharsets.UTF_8);

  private static final Map<String, MessageAttributeValue> ATTRIBUTES =
      Map.of(
          "word", MessageAttributeValue.builder().dataType("String").stringValue("grüß").build(),
          "price",
              MessageAttributeValue.builder().dataType("Number.euro").stringValue("9.5").build(),
          "raw",
              MessageAttributeValue.builder()
                  .dataType("Binary")
                  .binaryValue(SdkBytes.fromByteArray(new byte[] {0, -1}))
                  .build());

  public static void main(String[] args) throws InterruptedException {
    // The SDK checks the MD5 of each body and of its attributes.
    try (SqsClient sqs =
        SqsClient.builder()
            .endpointOverride(URI.create(args[0]))
            .region(Region.US_EAST_1)
            .credentialsProvider(
                StaticCredentialsProvider.create(AwsBasicCredentials.create("dummy", "dummy")))
            .overrideConfiguration(
                settings -> settings.retryStrategy(AwsRetryStrategy.doNotRetry()))
            .build()) {
      run(sqs);
    }
  }

  private static void run(SqsClient sqs) throws InterruptedException {
    try {
      sqs.getQueueUrl(request -> request.queueName("orders"));
    } catch (QueueDoesNotExistException expected) {
      OUT.println("orders does not exist");
    }

    var dead = Queue.create(sqs, "dead", Map.of());
    var found =
        sqs.getQueueAttributes(
            request -> request.queueUrl(dead.url()).attributeNames(QueueAttributeName.QUEUE_ARN));
    var deadArn = found.attributes().get(QueueAttributeName.QUEUE_ARN);
    var policy = "{\"deadLetterTargetArn\": \"%s\", \"maxReceiveCount\": 2}".formatted(deadArn);
    var orders = Queue.create(sqs, "orders", Map.of(QueueAttributeName.REDRIVE_POLICY, policy));

    sqs.sendMessage(request ->
        request.queueUrl(orders.url()).messageBody("a <é> & 😀").messageAttributes(ATTRIBUTES));
    var entries = List.of(toSend("b", "b"), toSend("poison", "poison"), toSend("wrong", "\2"));
    var sent = sqs.sendMessageBatch(request -> request.queueUrl(orders.url()).entries(entries));
    OUT.println("sent " + sent.successful().size() + ", refused " + sent.failed().get(0).code());

    var first = orders.receive(3);
    var good = first.stream().limit(2).map(Main::toDelete).toList();
    OUT.println(
        "deleted "
            + sqs.deleteMessageBatch(request -> request.queueUrl(orders.url()).entries(good))
                .successful()
                .size());
    orders.giveBack(first.get(2));
    orders.giveBack(orders.receive(1).get(0));
    dead.giveBack(dead.receive(1).get(0));

    sqs.startMessageMoveTask(request -> request.sourceArn(deadArn));
    var moved = orders.receive(1).get(0);
    sqs.deleteMessage(
        request -> request.queueUrl(orders.url()).receiptHandle(moved.receiptHandle()));
    while (true) {
      var task = sqs.listMessageMoveTasks(request -> request.sourceArn(deadArn)).results().get(0);
      if (!task.status().equals("RUNNING")) {
        OUT.println("task " + task.status() + ", moved " + task.approximateNumberOfMessagesMoved());
        return;
      }
      Thread.sleep(20);
    }
  }

  private static SendMessageBatchRequestEntry toSend(String id, String body) {
    return SendMessageBatchRequestEntry.builder()
        .id(id)
        .messageBody(body)
        .messageAttributes(ATTRIBUTES)
        .build();
  }

  private static DeleteMessageBatchRequestEntry toDelete(Message message) {
    return DeleteMessageBatchRequestEntry.builder()
        .id(message.messageId())
        .receiptHandle(message.receiptHandle())
        .build();
  }

  private static String describe(Map.Entry<String, MessageAttributeValue> attribute) {
    var value = attribute.getValue();
    var text =
        value.stringValue() != null
            ? value.stringValue()
            : HexFormat.of().formatHex(value.binaryValue().asByteArray());
    return attribute.getKey() + ":" + value.dataType() + "=" + text;
  }

  private record Queue(SqsClient sqs, String name, String url) {
    static Queue create(SqsClient sqs, String name, Map<QueueAttributeName, String> attributes) {
      return new Queue(
          sqs,
          name,
          sqs.createQueue(request -> request.queueName(name).attributes(attributes)).queueUrl());
    }

    /** Waits for a number of messages, and prints them. */
    List<Message> receive(int count) {
      var messages = new ArrayList<Message>();
      while (messages.size() < count) {
        var received =
            sqs.receiveMessage(request ->
                request
                    .queueUrl(url)
                    .maxNumberOfMessages(10)
                    .waitTimeSeconds(20)
                    .messageAttributeNames("All")
                    .messageSystemAttributeNames(MessageSystemAttributeName.ALL));
        messages.addAll(received.messages());
      }
      for (var message : messages) {
        var receives =
            message.attributes().get(MessageSystemAttributeName.APPROXIMATE_RECEIVE_COUNT);
        var source =
            message
                .attributes()
                .getOrDefault(MessageSystemAttributeName.DEAD_LETTER_QUEUE_SOURCE_ARN, "-");
        var own =
            message.messageAttributes().entrySet().stream()
                .map(Main::describe)
                .sorted()
                .collect(Collectors.joining(" "));
        OUT.println(name + ": " + String.join(" | ", message.body(), receives, source, own));
      }
      return messages;
    }

    /** Makes a message visible at once, as a worker does that has failed. */
    void giveBack(Message message) {
      sqs.changeMessageVisibility(request ->
          request.queueUrl(url).receiptHandle(message.receiptHandle()).visibilityTimeout(0));
    }
  }
}
