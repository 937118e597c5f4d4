// A JSON document. `index.d.ts` describes its methods.

import { Handle } from "./handle.js";
import { Mirror } from "./mirror.js";
import { Replica } from "./replica.js";
import { UndoManager } from "./undo.js";
import { checked, initialOperations, known, savedBytes } from "./values.js";
import { NOT_ASYNC, Writer } from "./writer.js";

export class Document extends Replica {
  #mirror = new Mirror(this);
  #writer = new Writer(this, this.#mirror, (edit) => super.edit(edit));
  #context = { document: this, mirror: this.#mirror, writer: this.#writer };
  /** The operations that write the initial content. */
  #initial;
  #root = new Handle(this.#context, { pin: undefined, keys: [] });

  constructor(Core, url, options) {
    super(Core, url, options);
    this.#writer.kinds = JSON.stringify(options?.kinds);
    this.#initial = initialOperations(options?.initial);
  }

  get value() {
    return this.#root.value;
  }

  get(path) {
    return this.#root.get(path);
  }

  at(path) {
    return this.#root.at(path);
  }

  items(path) {
    return this.#root.items(path);
  }

  conflicts(path) {
    return this.#root.conflicts(path);
  }

  observe(path, listener) {
    return this.#root.observe(path, listener);
  }

  anchor(path, index, side) {
    return this.#root.anchor(path, index, side);
  }

  resolve(anchor) {
    return Handle.resolve(this.#context, anchor);
  }

  set(path, value) {
    this.#root.set(path, value);
  }

  merge(path, patch) {
    this.#root.merge(path, patch);
  }

  remove(path) {
    // A handle removes its place without a path. Here that would be the whole document.
    this.#root.remove(checked(path));
  }

  insert(path, value, index) {
    this.#root.insert(path, value, index);
  }

  move(path, from, to) {
    this.#root.move(path, from, to);
  }

  add(path, amount) {
    this.#root.add(path, amount);
  }

  splice(path, at, removed, inserted) {
    this.#root.splice(path, at, removed, inserted);
  }

  change(edit, options = {}) {
    if (edit?.[Symbol.toStringTag] === "AsyncFunction") {
      throw new TypeError(NOT_ASYNC);
    }
    return this.#writer.change(() => edit(this), known(options, ["origin"]).origin);
  }

  undoManager(options = {}) {
    return new UndoManager(this.#context, options);
  }

  save() {
    this.#writer.refuseInChange("`save`");
    return this.core.save();
  }

  import(bytes) {
    this.#writer.refuseInChange("`import`");
    const view = savedBytes(bytes);
    this.#writer.write((core) => core.importBytes(view), { isLocal: false });
  }

  edit(edit) {
    try {
      return super.edit(edit);
    } finally {
      this.#mirror.changed({ isLocal: true });
    }
  }

  merged() {
    this.#mirror.changed({ isLocal: false });
  }

  replaced(previous, keeps, isDelivered) {
    if (keeps) {
      this.core.adopt(previous);
    } else if (!isDelivered) {
      this.#writer.managers.forEach((manager) => manager.clear());
      // After `discard`, this can be the next document of the name.
      if (previous && this.#initial && this.status.access === "write") {
        super.edit((core) => core.initialize(this.#initial, this.#writer.kinds));
      }
    }
    this.#mirror.outdate();
    this.merged();
  }
}
