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

test("the strict checks cover paths with variables, and presence", () => compile("types.mts"));

test("the programs of earlier releases compile, and fixed paths are checked by default", () =>
  compile(...["0.1.2", "0.1.3", "both", "mistakes"].map((name) => `released/${name}.mts`)));
