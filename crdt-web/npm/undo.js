// Undo and redo of the changes that were made in this page.

import { Handle } from "./handle.js";
import { call } from "./listeners.js";
import { escape, known } from "./values.js";
import { History } from "./wasm/crdt_web.js";

/** A step has at most this many edits, so that an undo never takes back minutes of typing. */
const JOINED = 500;

export class UndoManager {
  #writer;
  #pause;
  /** @type {History | undefined} */
  #history;
  #stops;
  /** @type {Set<{ listener: () => void }>} */
  #subscribers = new Set();
  /**
   * The last recorded change, its place if it was typed, and the number of edits in its step.
   * @type {{ cause: unknown, at?: string, time: number, edits: number } | undefined}
   */
  #last;
  #state = "false,false";

  /**
   * @param {import("./handle.js").Context} context
   * @param {{ paths?: readonly (string | Handle)[], pause?: number, steps?: number }} options
   */
  constructor(context, options) {
    const { paths = [""], pause = 500, steps = 100 } = known(options, ["paths", "pause", "steps"]);
    if (!Array.isArray(paths) || !(pause >= 0) || !Number.isInteger(steps) || steps < 1) {
      throw new TypeError("`paths` is an array, `pause` a number from 0, and `steps` a whole number from 1");
    }
    const places = paths.map((path) => Handle.placeOf(Handle.of(context, path)));
    this.#stops = places.map((place) => context.mirror.observe(place, { recorder: this.#record }));
    this.#history = new History(Math.min(steps, 2 ** 31));
    this.#pause = pause;
    this.#writer = context.writer;
    this.#writer.managers.add(this);
  }

  /**
   * The undo of another manager counts as a change. Otherwise both could bring back the same removed text.
   * @type {(cause: import("./mirror.js").Cause, patches: import("./index.js").Patch[]) => void}
   */
  #record = (cause, patches) => {
    const last = this.#last;
    if (!cause.step || (cause.isUndo && cause.origin === this) || cause === last?.cause) {
      return;
    }
    const [first, ...rest] = patches.map(typedPlace);
    const at = !cause.isUndo && rest.every((place) => place === first) ? first : undefined;
    const time = performance.now();
    const joins = at !== undefined && at === last?.at && this.#continues(last, time);
    this.#last = { cause, at, time, edits: joins ? last.edits + 1 : 1 };
    this.#history?.record(cause.step, joins);
    this.#notify();
  };

  /** @type {(last: { time: number, edits: number }, time: number) => boolean} */
  #continues = (last, time) => last.time === Infinity || (time - last.time < this.#pause && last.edits < JOINED);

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
      this.#last.time = Infinity;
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

/**
 * Returns the place of the one string that a patch changes. A first key can also create the maps above it.
 * @param {import("./index.js").Patch} patch
 */
function typedPlace(patch) {
  let [at, value] = [patch.at, /** @type {unknown} */ (patch.op === "set" ? patch.value : undefined)];
  while (value && typeof value === "object" && Object.keys(value).length === 1) {
    const [[key, child]] = Object.entries(value);
    [at, value] = [`${at}/${escape(key)}`, child];
  }
  return patch.op === "text" || typeof value === "string" ? at : undefined;
}
