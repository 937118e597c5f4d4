// Checks the arguments of `open`.

/** @type {Record<string, string[] | undefined>} the options, with their possible types if this file checks them */
const OPTIONS = {
  token: ["string", "function"],
  storage: ["boolean"],
  cluster: ["string"],
  after: ["string"],
  WebSocket: ["function"],
  signal: ["object"],
  onStatus: ["function"],
  module: undefined,
  initial: undefined,
  kinds: undefined,
};

/** @param {object} options */
export function checkOptions(options) {
  for (const [name, value] of Object.entries(options)) {
    if (!Object.hasOwn(OPTIONS, name)) {
      throw new TypeError(`there is no option ${JSON.stringify(name)}; the options are ${Object.keys(OPTIONS).join(", ")}`);
    }
    const types = OPTIONS[name];
    if (types && value !== undefined && value !== null && !types.includes(typeof value)) {
      throw new TypeError(`the option "${name}" must have the type ${types.join(" or ")}`);
    }
  }
}

/**
 * Returns the addresses of a document. An address can be relative to the page, and can have the scheme of HTTP.
 * @param {unknown} url
 */
export function addresses(url) {
  const all = [url].flat();
  return (all.length > 0 ? all : [""]).map((text) => {
    try {
      const address = new URL(String(text), globalThis.location?.href);
      address.protocol = address.protocol.replace("http", "ws");
      address.hash = "";
      if (text && /^wss?:$/.test(address.protocol)) {
        return address;
      }
    } catch {
      // The error below has an example.
    }
    throw new TypeError(`${JSON.stringify(String(text))} is not a valid address; use a URL such as ws://localhost:8080/replicas/NAME`);
  });
}

/**
 * Whether two addresses without a query differ only in their spelling.
 * @param {string} one
 * @param {string} other
 */
export function isSameDocument(one, other) {
  try {
    const [first, second] = addresses([one, other]).map(({ origin, pathname }) => origin + decodeURIComponent(pathname));
    return first === second;
  } catch {
    return false;
  }
}

/**
 * Returns the class for sockets.
 * @param {{ WebSocket?: typeof WebSocket }} options
 */
export function socketClass(options) {
  const Class = options.WebSocket ?? globalThis.WebSocket;
  if (!Class) {
    throw new Error('there is no WebSocket; use Node.js 22, or install the package "ws" and pass it as the option `WebSocket`');
  }
  return Class;
}
