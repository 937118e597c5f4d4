// Undo and redo of the changes that were made in this page.

import { Handle } from "./handle.js";
import { call } from "./listeners.js";
import { Typing } from "./typing.js";
import { known } from "./values.js";
import { History } from "./wasm/crdt_web.js";

/** Typing joins at most this many edits, so that an undo never takes back minutes of typing. */
const JOINED = 500;
const OPTIONS = ["paths", "pause", "steps", "ignoreOrigins"];

export class UndoManager {
  #writer;
  #pause;
  #ignored;
  /** @type {History | undefined} */
  #history;
  #stops;
  /** @type {Set<{ listener: () => void }>} */
  #subscribers = new Set();
  /**
   * The last recorded change, the number of its step, and the number of edits in that step.
   * @type {{ cause: unknown, step: number, typing: Typing, isContinued?: boolean, time: number, edits: number } | undefined}
   */
  #last;
  #state = "false,false";

  /**
   * @param {import("./handle.js").Context} context
   * @param {{ paths?: readonly (string | Handle)[], pause?: number, steps?: number, ignoreOrigins?: readonly unknown[] }} options
   */
  constructor(context, options) {
    const { paths = [""], pause = 500, steps = 100, ignoreOrigins = [] } = known(options, OPTIONS);
    if (!Array.isArray(paths) || !(pause >= 0) || !Number.isInteger(steps) || steps < 1) {
      throw new TypeError("`paths` must be an array, `pause` a non-negative number, and `steps` a positive integer");
    }
    if (!Array.isArray(ignoreOrigins)) {
      throw new TypeError("`ignoreOrigins` must be an array of origins, as passed to `change`");
    }
    this.#ignored = new Set(ignoreOrigins);
    const places = paths.map((path) => Handle.placeOf(Handle.of(context, path)));
    this.#stops = places.map((place) => context.mirror.observe(place, { recorder: this.#record }));
    this.#history = new History(Math.min(steps, 2 ** 31));
    this.#pause = pause;
    this.#writer = context.writer;
    this.#writer.managers.add(this);
  }

  /**
   * The undo of another manager counts as a change. So this one can take it back before its own earlier steps.
   * @type {(cause: import("./mirror.js").Cause, patches: import("./index.js").Patch[]) => void}
   */
  #record = (cause, patches) => {
    const last = this.#last;
    if (!cause.step || (cause.isUndo && cause.origin === this) || cause === last?.cause || this.#ignored.has(cause.origin)) {
      return;
    }
    const time = performance.now();
    const isContinued = !cause.isUndo && last?.isContinued;
    const typing = last && (isContinued || (time - last.time < this.#pause && last.edits < JOINED)) ? last.typing : new Typing();
    const previous = last?.step ?? 0;
    const step = typing.add(cause.isUndo || cause.isCommand ? [] : patches, isContinued ? previous : previous + 1);
    for (let joined = step; joined < previous; joined += 1) {
      this.#history?.joinLast();
    }
    this.#history?.record(cause.step, step <= previous);
    this.#last = { cause, step, typing, time, edits: last && step <= previous ? last.edits + 1 : 1 };
    this.#notify();
  };

  get canUndo() {
    return this.#history?.has(true) ?? false;
  }

  get canRedo() {
    return this.#history?.has(false) ?? false;
  }

  undo() {
    return this.#turn(true);
  }

  redo() {
    return this.#turn(false);
  }

  /** @param {boolean} isUndo */
  #turn(isUndo) {
    const history = this.#history;
    this.#writer.refuseInChange("an undo");
    if (!history?.has(isUndo)) {
      return false;
    }
    this.endStep();
    const isDone = this.#writer.write((core) => core.turn(history, isUndo), { isLocal: true, origin: this, isUndo: true });
    this.#notify();
    return isDone;
  }

  endStep() {
    this.#last = undefined;
  }

  continueStep() {
    if (this.#last) {
      this.#last.isContinued = true;
    }
  }

  clear() {
    this.endStep();
    this.#history?.clear();
    this.#notify();
  }

  /** @param {() => void} listener */
  subscribe(listener) {
    const subscriber = { listener };
    this.#subscribers.add(subscriber);
    return () => void this.#subscribers.delete(subscriber);
  }

  close() {
    this.#stops.forEach((stop) => stop());
    this.#writer.managers.delete(this);
    this.#history?.free();
    this.#history = undefined;
    this.#notify();
  }

  #notify() {
    const state = `${this.canUndo},${this.canRedo}`;
    if (state !== this.#state) {
      this.#state = state;
      queueMicrotask(() => [...this.#subscribers].forEach(({ listener }) => call(listener, undefined)));
    }
  }
}
