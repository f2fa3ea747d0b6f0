// A queue that is called: typed requests, typed replies, from both sides.

import type { DescMessage, MessageShape } from "@bufbuild/protobuf";

import type { CallOptions, Client } from "./client.js";
import { described } from "./descriptors.js";
import { APPLICATION_ERROR, QwerqError, invalid } from "./errors.js";
import { encoder } from "./message_encoder.js";
import type { MessageInput } from "./message_input.js";
import { createNamed } from "./named_queue.js";
import { type ContractInfo, decoder, fingerprintBytes } from "./queue.js";
import { type CallContext, INVALID_REPLIES, type Responder, type ServeOptions } from "./responder.js";

/** Calls and serves a queue. It is a function: `await quote({ ... })` is `await quote.call({ ... })`. */
export interface Service<I extends DescMessage, O extends DescMessage> {
  (request: MessageInput<I>, options?: CallOptions): Promise<MessageShape<O>>;
  /** The contract that this was generated from. */
  readonly contract: ContractInfo;
  /** Asks whoever serves the queue and resolves with the reply. See `Client.call` for what it throws. */
  call(request: MessageInput<I>, options?: CallOptions): Promise<MessageShape<O>>;
  /** Answers calls with what the handler returns. A CallError that it throws reaches the caller as it is. */
  serve(
    handler: (request: MessageShape<I>, context: CallContext) => MessageInput<O> | Promise<MessageInput<O>>,
    options?: ServeOptions,
  ): Responder<MessageShape<I>>;
}

/** A generated method, strict or not. Queues and whole services do not match. */
interface DeclaredMethod {
  readonly contract: ContractInfo;
  readonly serve: unknown;
}

/** The arguments that a method was made from. */
interface Origin {
  readonly client: Client;
  readonly request: DescMessage;
  readonly reply: DescMessage;
}

const ORIGINS = new WeakMap<DeclaredMethod, Origin>();

/** Uses a method's contract under another name, for example to call one replica. These are static, so that users' fakes need not implement them. */
export const Service = {
  /** Returns a handle with the contract of `declared` that calls and serves the queue called `name`. This does not contact the broker; see `createNamed`. */
  named<M extends DeclaredMethod>(declared: M, name: string): M {
    const { client, request, reply } = originOf(declared);
    const handle: DeclaredMethod = makeService(client, request, reply, { ...declared.contract, queue: name });
    return handle as M;
  },

  /**
   * Creates the queue called `name` with the options and the contract that `declared` has on the broker, which then validates its requests and
   * replies. It is safe to call at every startup. See `Queue.createNamed` for the errors.
   */
  async createNamed(declared: DeclaredMethod, name: string): Promise<void> {
    await createNamed(originOf(declared).client, declared.contract.queue, name);
  },
};

/** Throws for a test double, or for a method from another generated client. */
function originOf(method: DeclaredMethod): Origin {
  const origin = ORIGINS.get(method);
  if (origin === undefined) {
    throw invalid("the declared method must be one rpc, such as `q.pricing.getQuote`, of the same generated client as `Service`");
  }
  return origin;
}

/** What generated code makes its members of. */
export function makeService<I extends DescMessage, O extends DescMessage>(
  client: Client,
  request: I,
  reply: O,
  contract: ContractInfo,
): Service<I, O> {
  const fingerprint = described(fingerprintBytes(contract), request, reply);
  const encodeRequest = encoder(request);
  const encodeReply = encoder(reply);
  const decodeReply = decoder(reply);
  const call = async (message: MessageInput<I>, options?: CallOptions): Promise<MessageShape<O>> => {
    try {
      const { payload } = await client.call(contract.queue, encodeRequest(message), options, fingerprint);
      return decodeReply(payload, `the reply (queue ${contract.queue})`);
    } catch (error) {
      // Other requests share the signal's reason and the error that has ended the client.
      const isShared = error === options?.signal?.reason || error === client.ended?.reason;
      throw error instanceof QwerqError && !isShared ? ofCall(error, contract.queue) : error;
    }
  };
  const serve: Service<I, O>["serve"] = (handler, options = {}) =>
    client.serveAs(
      contract.queue,
      async (message, context) => {
        const returned = await handler(message, context);
        try {
          return encodeReply(returned);
        } catch (error) {
          INVALID_REPLIES.add(Object(error));
          throw error;
        }
      },
      options,
      fingerprint,
      decoder(request),
    );
  const ask = (message: MessageInput<I>, options?: CallOptions): Promise<MessageShape<O>> => call(message, options);
  const method = Object.assign(ask, { contract, call, serve });
  ORIGINS.set(method, { client, request, reply });
  return method;
}

/** Names the called queue in an error's stack, and in an application error's string form. Released programs compare the other texts. */
function ofCall(error: QwerqError, queue: string): QwerqError {
  if (!error.message.includes(queue) && !Object.hasOwn(error, "toString") && Object.isExtensible(error)) {
    const named = (): string => `: ${error.message} (calling ${queue})`;
    error.stack &&= error.stack.replace(`: ${error.message}`, named);
    if (error.number === APPLICATION_ERROR) {
      Object.defineProperty(error, "toString", { value: () => error.name + named(), configurable: true, writable: true });
    }
  }
  return error;
}
