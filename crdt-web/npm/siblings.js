// Exchanges edits with the other tabs of a document while the server cannot bring them there.

/** @import { Copy } from "./copies.js" */
/**
 * @typedef {object} Store
 * @property {string} area
 * @property {boolean} isStored
 * @property {{ post(message: import("./tabs.js").TabMessage): unknown }} tabs
 * @property {(area: string) => Promise<Copy>} read
 *
 * @typedef {object} Owner
 * @property {() => boolean} mayMerge
 * @property {(copy: Copy) => void} merge
 * @property {(error: unknown) => void} failed
 */

export class Siblings {
  /** Whether other tabs may lack edits of this one. */
  #isUnshared = false;
  /** @type {Set<string>} the areas of other tabs that have new edits */
  #changed = new Set();
  #isMerging = false;
  #store;
  #owner;

  /**
   * @param {Store} store
   * @param {Owner} owner
   */
  constructor(store, owner) {
    this.#store = store;
    this.#owner = owner;
  }

  /**
   * Tells other tabs about the edits of this one, unless the server does that.
   * @param {boolean} isOnline
   * @param {boolean} [isEdited] whether there is a new edit
   */
  share(isOnline, isEdited = false) {
    this.#isUnshared ||= isEdited;
    if (this.#isUnshared && !isOnline) {
      this.#isUnshared = !this.#store.isStored;
      this.#store.tabs.post({ changed: this.#store.area });
    }
  }

  /**
   * Adds the edits of other tabs soon, if the owner takes them then.
   * @param {string} [area] a further area with new edits
   */
  collect(area) {
    if (area) {
      this.#changed.add(area);
    }
    if (!this.#isMerging) {
      this.#isMerging = true;
      setTimeout(this.#mergeNext);
    }
  }

  /** Forgets the edits in both directions. */
  clear() {
    this.#isUnshared = false;
    this.#changed.clear();
  }

  #mergeNext = async () => {
    const [area] = this.#changed;
    const begun = performance.now();
    if (!area || !this.#owner.mayMerge()) {
      this.#isMerging = false;
      return;
    }
    this.#changed.delete(area);
    const copy = await this.#store.read(area).catch(this.#owner.failed);
    if (copy && this.#owner.mayMerge()) {
      this.#owner.merge(copy);
    }
    // A merge reads the whole area, so it gets a fifth of the time.
    setTimeout(this.#mergeNext, 4 * (performance.now() - begun));
  };
}
