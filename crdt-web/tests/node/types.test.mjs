// TypeScript accepts correct paths and presence, and finds each mistake that a program marks.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

function compile(...files) {
  const options = ["--noEmit", "--strict", "--target", "es2022", "--module", "nodenext", "--skipLibCheck"];
  const { status, stdout } = spawnSync("../node_modules/.bin/tsc", [...options, ...files], {
    cwd: import.meta.dirname,
    encoding: "utf8",
  });
  assert.equal(status, 0, stdout);
}

test("the checks cover paths with variables, and presence", () => compile("types.mts"));

test("reads and handles have usable types, and fixed paths are checked", () =>
  compile(...["inference", "assignments", "mistakes"].map((name) => `typing/${name}.mts`)));
