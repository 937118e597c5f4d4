// Hosts that accept signed tokens.

import { createHmac, randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startHost } from "./host.mjs";

const secret = randomBytes(32).toString("hex");

/** Starts a host on which each user may write `shared/` and `users/NAME/`. */
export function startSignedHost(t, { args = [], users } = {}) {
  const folder = mkdtempSync(join(tmpdir(), "crdt-web-"));
  writeFileSync(join(folder, "secret"), secret);
  t.after(() => rmSync(folder, { recursive: true }));
  const claims = ["--jwt-issuer", "login", "--jwt-audience", "notes", "--jwt-rights", "users/{user}/=write", "--jwt-rights", "shared/=write"];
  return startHost(t, { users, args: ["--jwt-secret-file", join(folder, "secret"), ...claims, ...args] });
}

/** Returns a token that expires after this many seconds. */
export function signed(sub, seconds = 3600, claims = {}) {
  const parts = [{ alg: "HS256" }, { iss: "login", aud: "notes", sub, exp: Date.now() / 1000 + seconds, ...claims }];
  const message = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${message}.${createHmac("sha256", secret).update(message).digest("base64url")}`;
}
