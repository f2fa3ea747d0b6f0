create table orders (
  id bigint primary key,
  tenant text not null,
  email text not null,
  total_cents bigint not null,
  day date not null default (now() at time zone 'utc')
);

create table invoices (
  number bigint generated always as identity primary key,
  order_id bigint not null unique references orders
);

-- The id of a report is that of its request.
create table reports (id text primary key, started timestamptz not null default now());

create table report_parts (
  report text references reports,
  index int,
  orders bigint not null,
  total_cents bigint not null,
  primary key (report, index)
);
