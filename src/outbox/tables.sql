-- The outbox of QWER-Q. It needs PostgreSQL 13 or later.

-- Messages that wait for `qwer-q outbox relay`. A row needs `queue`, and one of `body` and `payload`.
create table if not exists qwerq_outbox (
  id bigint generated always as identity (cache 1),
  queue text not null,
  message_id uuid not null default gen_random_uuid(),
  payload bytea,  -- the message as bytes
  contract bytea, -- the fingerprint of the contract that the payload was made with
  body json,      -- the message as JSON, which the relay converts by the queue's contract
  options json,   -- such as {"ordering_key": "customer-7", "delay_ms": 5000}
  sent_as text,   -- only the relay sets it
  created_at timestamptz not null default clock_timestamp(),
  primary key (queue, id),
  constraint qwerq_outbox_has_payload_or_body check ((payload is null) <> (body is null))
) with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000, vacuum_truncate = false);

-- Messages that were refused for good. `qwer-q outbox retry` sends them again.
create table if not exists qwerq_outbox_refused (
  id bigint not null,
  queue text not null,
  message_id uuid not null,
  payload bytea,
  contract bytea,
  body json,
  options json,
  created_at timestamptz not null,
  refused_at timestamptz not null default clock_timestamp(),
  error_code text not null,
  error text not null,
  constraint qwerq_outbox_refused_has_payload_or_body check ((payload is null) <> (body is null)),
  primary key (queue, id, refused_at)
);

-- The relay that works. The table has at most one row.
create table if not exists qwerq_outbox_lease (
  only_row boolean primary key default true check (only_row),
  holder text not null,
  until timestamptz not null
);
