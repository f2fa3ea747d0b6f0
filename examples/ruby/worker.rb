# Bills orders over Connect, with protoc's classes and Net::HTTP. It needs no grpc gem.
require "net/http"
require "set"
require "queues/orders_pb"

RPC = Qwerq::Rpc::V1
BROKER = URI(ENV.fetch("QWERQ_URL", "http://localhost:9880"))
# The package of the generated classes names the queue and its contract version.
SERVICE = Queues::OrdersMessage.descriptor.name.delete_suffix("Message")
HEADERS = { "content-type" => "application/proto" }
HEADERS["authorization"] = "Bearer #{ENV["QWERQ_AUTH_TOKEN"]}" if ENV["QWERQ_AUTH_TOKEN"]

# Sends a request, and repeats it for about two minutes while the broker is unavailable.
def call(method, request, reply = RPC::Settled, tries = 1)
  options = { use_ssl: BROKER.scheme == "https", open_timeout: 2, read_timeout: 10 }
  http = Thread.current[:http] ||= Net::HTTP.start(BROKER.hostname, BROKER.port, **options)
  response = http.post("/#{SERVICE}/#{method}", request.to_proto, HEADERS)
  raise IOError, response.body if %w[502 503 504].include?(response.code)
  raise "#{method}: #{response.body}" unless response.code == "200"

  reply.decode(response.body.to_s)
rescue IOError, SocketError, SystemCallError, Timeout::Error
  raise if (tries += 1) > 240

  Thread.current[:http] = nil
  sleep 0.5
  retry
end

def bill(order)
  raise ArgumentError, "the order has no customer" if order.customer.empty?

  puts "billed #{order.id}: #{order.total_cents} cents"
end

def handle(job)
  lease = job.delivery.lease
  bill(job.body)
rescue StandardError => e
  failure = RPC::Failure.new(lease:, error: e.message, stack: e.backtrace.join("\n"))
  call(e.is_a?(ArgumentError) ? "Reject" : "Retry", failure)
else
  call("Ack", RPC::Leases.new(leases: [lease]))
end

$stdout.sync = true
Thread.abort_on_exception = true
stopping = false
%w[INT TERM].each { |signal| trap(signal) { stopping = true } }

# One thread renews the leases of all running jobs.
running = Set.new
Thread.new do
  loop do
    sleep 3
    call("Renew", RPC::Leases.new(leases: running.to_a)) unless running.empty?
  end
end

take = RPC::TakeRequest.new(group: "billing", client: "billing-ruby/1", wait_ms: 2000)
workers = Array.new(4) do
  Thread.new do
    until stopping
      call("Take", take, Queues::OrdersTaken).jobs.each do |job|
        running << job.delivery.lease
        handle(job)
        running.delete(job.delivery.lease)
      end
    end
  end
end
workers.each(&:join)
