export { Refused, Unavailable, Unconfirmed } from "./hosts.js";
export { Client, Page, Session } from "./session.js";
export type { FindOptions, Options } from "./session.js";
export { Mango, add, append, assign, remove } from "./values.js";
export type { Json, Operation, Path, Where } from "./values.js";
