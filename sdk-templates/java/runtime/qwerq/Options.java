package qwerq;

import io.grpc.ManagedChannelBuilder;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Optional;
import java.util.function.Consumer;

/** How to connect to a broker. The defaults come from environment variables. */
public final class Options {
  String addresses = variable("QWERQ_GRPC").orElse("localhost:9880");
  String token = variable("QWERQ_AUTH_TOKEN").orElse(null);
  Path tlsCa = variable("QWERQ_TLS_CA").map(Path::of).orElse(null);
  String name = variable("OTEL_SERVICE_NAME").orElseGet(Options::program);
  String version = "";
  Duration grace = Duration.ofSeconds(25);
  Consumer<ManagedChannelBuilder<?>> channel = _ -> {};

  /** Creates the default options. */
  public Options() {}

  /**
   * Sets the gRPC ports of a broker or a cluster, such as {@code a:9880,b:9880}. The prefix {@code
   * qwerqs://} selects TLS for all of them. The default is {@code QWERQ_GRPC}, or else {@code
   * localhost:9880}.
   */
  public Options addresses(String addresses) {
    this.addresses = addresses;
    return this;
  }

  /** Sets the authentication token. The default is {@code QWERQ_AUTH_TOKEN}. */
  public Options token(String token) {
    this.token = token;
    return this;
  }

  /** Sets the PEM file of the CA. The default is {@code QWERQ_TLS_CA}, or else the JVM's CAs. */
  public Options tlsCa(Path file) {
    this.tlsCa = file;
    return this;
  }

  /**
   * Sets the name under which the broker lists this service. The default is {@code
   * OTEL_SERVICE_NAME}, or else the program's jar or main class.
   */
  public Options name(String name) {
    this.name = name;
    return this;
  }

  /** Sets the version that the broker shows beside the name. */
  public Options version(String version) {
    this.version = version;
    return this;
  }

  /** Sets how long a worker that stops waits for its handlers. The default is 25 s. */
  public Options grace(Duration grace) {
    this.grace = grace;
    return this;
  }

  /** Customizes the channel to each address, for example with interceptors. */
  public Options channel(Consumer<ManagedChannelBuilder<?>> customize) {
    this.channel = customize;
    return this;
  }

  private static Optional<String> variable(String name) {
    return Optional.ofNullable(System.getenv(name)).map(String::strip).filter(it -> !it.isEmpty());
  }

  /** The rest of the command line may contain secrets. */
  private static String program() {
    var started = System.getProperty("sun.java.command", "java").split(" ", 2)[0];
    return started.replaceAll(".*[/\\\\]|(-\\d.*)?\\.jar$", "");
  }
}
