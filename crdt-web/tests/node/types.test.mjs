// TypeScript accepts correct paths and presence, and finds each mistake that `types.mts` marks.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

test("TypeScript checks paths with variables, and presence", () => {
  const options = ["--noEmit", "--strict", "--target", "es2022", "--module", "nodenext", "--skipLibCheck"];
  const { status, stdout } = spawnSync("../node_modules/.bin/tsc", [...options, "types.mts"], {
    cwd: import.meta.dirname,
    encoding: "utf8",
  });
  assert.equal(status, 0, stdout);
});
