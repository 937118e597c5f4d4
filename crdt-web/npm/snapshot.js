// Detects changes of a JSON value. One pass over a flat array is several times faster than a walk over the parts.

/**
 * Lists each array of a value with its length and items, and each object with its size, keys and values.
 * @param {object} value
 */
export function snapshotOf(value) {
  /** @type {unknown[]} */
  const snapshot = [];
  const containers = [value];
  for (const container of containers) {
    const keys = Array.isArray(container) ? undefined : Object.keys(container);
    const children = Object.values(container);
    snapshot.push(container, children.length);
    children.forEach((child, at) => {
      if (keys) {
        snapshot.push(keys[at]);
      }
      snapshot.push(child);
      if (typeof child === "object" && child) {
        containers.push(child);
      }
    });
  }
  return snapshot;
}

/** @param {any[]} snapshot */
export function isUnchanged(snapshot) {
  for (let next = 0; next < snapshot.length; ) {
    const container = snapshot[next++];
    const size = snapshot[next++];
    let count = 0;
    if (Array.isArray(container)) {
      for (; count < container.length; count += 1) {
        if (container[count] !== snapshot[next++]) {
          return false;
        }
      }
    } else {
      for (const key in container) {
        if (key !== snapshot[next++] || container[key] !== snapshot[next++]) {
          return false;
        }
        count += 1;
      }
    }
    if (count !== size) {
      return false;
    }
  }
  return true;
}
