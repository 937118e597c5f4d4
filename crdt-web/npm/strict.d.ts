// `import "crdt-web/strict"` in one file makes TypeScript check the paths with variables of the whole program.

import "./paths.js";

declare module "./paths.js" {
  interface Settings {
    strict: true;
  }
}
