<?php

// Bills orders over Connect, with protoc's classes. It needs no gRPC extension.

declare(strict_types=1);

use Google\Protobuf\DescriptorPool;
use Google\Protobuf\Internal\Message;
use Qwerq\Rpc\V1\{Failure, Leases, Settled, TakeRequest};
use Shop\V1\Order;

// Finds the generated classes and the protobuf library. With Composer, use its autoloader instead.
set_include_path(__DIR__ . '/build' . PATH_SEPARATOR . get_include_path());
spl_autoload_register(fn (string $class) => require strtr($class, '\\', '/') . '.php');

/** Sends a request, and repeats it for about two minutes while the broker is unavailable. */
function call(string $method, Message $request, Message $reply = new Settled()): Message
{
    // The package of the generated classes names the queue and its contract version.
    $class = (new Queues\OrdersMessage())::class;
    $message = DescriptorPool::getGeneratedPool()->getDescriptorByClassName($class)->getFullName();
    $service = substr($message, 0, -strlen('Message'));
    $url = (getenv('QWERQ_URL') ?: 'http://localhost:9880') . "/$service/$method";

    $headers = ['content-type: application/proto'];
    if ($token = getenv('QWERQ_AUTH_TOKEN')) {
        $headers[] = "authorization: Bearer $token";
    }
    $post = ['method' => 'POST', 'header' => $headers, 'content' => $request->serializeToString()];
    $context = stream_context_create(['http' => $post + ['timeout' => 10, 'ignore_errors' => true]]);

    for ($tries = 0; $tries < 240; $tries++) {
        $response = @fopen($url, 'r', context: $context);
        $status = $response ? explode(' ', stream_get_meta_data($response)['wrapper_data'][0])[1] : '503';
        if ($status === '200') {
            $reply->mergeFromString(stream_get_contents($response));
            return $reply;
        }
        if (!in_array($status, ['502', '503', '504'])) {
            throw new RuntimeException("$method: " . stream_get_contents($response));
        }
        usleep(500_000);
    }
    throw new RuntimeException("$method: the broker is unavailable");
}

function bill(Order $order): void
{
    if ($order->getCustomer() === '') {
        throw new InvalidArgumentException('the order has no customer');
    }
    echo "billed {$order->getId()}: {$order->getTotalCents()} cents\n";
}

$stopping = false;
foreach ([SIGINT, SIGTERM] as $signal) {
    pcntl_signal($signal, function () use (&$stopping) {
        $stopping = true;
    });
}

// PHP cannot renew a lease while a job runs, so the lease must be longer than the longest job.
$take = new TakeRequest(['group' => 'billing', 'client' => 'billing-php/1', 'lease_ms' => 900_000]);
while (pcntl_signal_dispatch() && !$stopping) {
    foreach (call('Take', $take, new Queues\OrdersTaken())->getJobs() as $job) {
        $lease = $job->getDelivery()->getLease();
        try {
            bill($job->getBody());
        } catch (Throwable $error) {
            $failure = new Failure(['lease' => $lease, 'error' => $error->getMessage()]);
            call($error instanceof InvalidArgumentException ? 'Reject' : 'Retry', $failure);
            continue;
        }
        call('Ack', new Leases(['leases' => [$lease]]));
    }
}
