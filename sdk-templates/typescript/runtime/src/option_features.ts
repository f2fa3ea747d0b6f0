// Made from the crate qwerq-proto by `cargo xtask bless`.
//
// The features of HELLO, and the options that need them, newest feature first. See `features`.

/** Each row has an option's path, its need, and the values that need no feature. */
export type Table = readonly (readonly [path: string[], need: readonly [string, string], neutral: string[]])[];

export const FLOW_CONTROL = "flow-control";
export const STATUS = "status";
export const VALUES = "values";
export const GROUPS = "groups";
export const DEAD_LETTER_QUEUE = "dead-letter-queue";
export const V0_1_1 = "0.1.1";
export const V0_1_2 = "0.1.2";
export const V0_1_3 = "0.1.3";
export const V0_1_4 = "0.1.4";
export const V0_1_5 = "0.1.5";
export const V0_1_7 = "0.1.7";

export const QUEUE: Table = [
  [["redriveScope"], [V0_1_4, "redrives for one group"], ["stream"]],
  [["onIncompatible"], [V0_1_4, "dead-lettering incompatible messages"], ["deliver"]],
  [["onUnmatched"], [V0_1_1, "keeping unmatched messages"], ["drop"]],
  [["keepFinishedMs"], [V0_1_1, "records of finished messages"], ["0"]],
  [["keepFinishedBytes"], [V0_1_1, "records of finished messages"], []],
  [["findBy"], [V0_1_1, "finding messages by a field"], ["", "none"]],
  [["burst"], [V0_1_1, "a burst"], ["0"]],
  [["laneBurst"], [V0_1_1, "a burst"], ["0"]],
  [["deadLetterQueue"], [DEAD_LETTER_QUEUE, "a named dead letter queue"], ["", "none"]],
  [["groups"], [GROUPS, "declared groups"], ["auto"]],
  [["rules"], [VALUES, "value rules"], ["off"]],
  [["laneBy"], [FLOW_CONTROL, "lanes and limits of deliveries"], []],
  [["laneMaxMessages"], [FLOW_CONTROL, "lanes and limits of deliveries"], []],
  [["maxInFlight"], [FLOW_CONTROL, "lanes and limits of deliveries"], []],
  [["rate"], [FLOW_CONTROL, "lanes and limits of deliveries"], []],
  [["laneMaxInFlight"], [FLOW_CONTROL, "lanes and limits of deliveries"], []],
  [["laneRate"], [FLOW_CONTROL, "lanes and limits of deliveries"], []],
];

export const PUBLISH: Table = [
  [["parts", "requireSuccess"], [V0_1_2, "a set that requires success"], ["0"]],
  [["contract"], [V0_1_2, "a contract per message"], [""]],
  [["maxDelayMs"], [V0_1_1, "a maximum delay"], []],
  [["uniqueKey"], [V0_1_1, "unique keys"], [""]],
  [["parts"], [V0_1_1, "parts"], []],
  [["part"], [V0_1_1, "parts"], []],
  [["lane"], [FLOW_CONTROL, "lanes"], [""]],
  [["priority"], [FLOW_CONTROL, "priorities"], ["4"]],
  [["delayKey"], [FLOW_CONTROL, "delay keys"], [""]],
];
