// `bindText` and `collaborate` in Chromium. The page is `pages/editors.js`.
/* global bind, bob, cm, crdt, doc, editor, failures, remote, second, start, url */

import assert from "node:assert/strict";
import { after, afterEach, describe, test } from "node:test";
import { startHost, until } from "../host.mjs";
import { bundle, inputMethod, openPage, startChromium } from "./bundled.mjs";

const host = await startHost({ after }, { users: { ann: "*=write", bob: "*=write", eve: "*=read" } });
const [address, browser] = await Promise.all([bundle(host, "editors"), startChromium({ after })]);
const context = await browser.newContext({ permissions: ["clipboard-read", "clipboard-write"] });
const page = await openPage({ after() {} }, context, address);
const ime = await inputMethod(page);
const { keyboard } = page;
afterEach(() => assert.deepEqual(page.errors.splice(0), []));

const begin = (...values) => page.evaluate((values) => start(...values), values);
const bobs = (...values) => page.evaluate((values) => remote(...values), values);
const select = (...range) => page.evaluate((range) => editor.select(...range), range);
const selection = () => page.evaluate(() => editor.selection());
const value = (path = "") => page.evaluate((path) => doc.get(path), path);
const shown = () => page.evaluate(() => editor.value());
const errors = () => page.evaluate(() => failures.splice(0));

/** Asserts the text of the editor and that of the document. */
async function has(text, stored = text, path = "/note") {
  const found = { shown: await shown(), stored: await value(path), errors: await errors() };
  assert.deepEqual(found, { shown: text, stored, errors: [] });
}

/** The same after a composition, whose end CodeMirror learns a moment later. */
async function settled(text) {
  await until(async () => (await shown()) === (await value("/note")));
  await has(text);
}

/** Opens a document of the host in a page, with an editor. */
async function join(tab, kind, name, user, options = {}) {
  await tab.evaluate(
    async ([kind, name, token, options]) => {
      await start(kind, "");
      editor.stop();
      window.doc = await crdt.open(url(name), { token, storage: false });
      window.editor = await bind(kind, doc, "/note", options);
    },
    [kind, name, host.tokens[user], options],
  );
}
const serve = (name, insert) => host.ask("POST", name, [{ op: "text", at: "/note", index: 0, insert }], host.tokens.ann);

for (const kind of ["textarea", "codemirror"]) {
  describe(kind, () => {
    const compositions = [
      ["before it", [6, 6], [0, 0, "Bob wrote this. "], "Bob wrote this. Hello 你!world"],
      ["after it", [6, 6], [-1, 0, " again"], "Hello 你!world again"],
      ["that removes its neighbour", [6, 6], [0, 5, ""], " 你!world"],
    ];
    for (const [where, range, [at, removed, inserted], expected] of compositions) {
      test(`a composition survives a remote edit ${where}`, async () => {
        await begin(kind, "Hello world");
        await select(...range);
        await ime.compose("n");
        await bobs("splice", "/note", at < 0 ? (await value("/note")).length : at, removed, inserted);
        await ime.compose("ni");
        await ime.commit("你");
        await keyboard.type("!");
        await settled(expected);
      });
    }

    test("a composition keeps text that Bob inserts into the replaced selection", async () => {
      await begin(kind, "Hello world.");
      await select(6, 11);
      await ime.compose("ni");
      await page.evaluate(() => (bob.splice("/note", 8, 0, "BOB"), doc.import(bob.save())));
      await ime.commit("你");
      assert.match(await value("/note"), /^Hello (你BOB|BOB你)\.$/);
      await settled(await value("/note"));
    });

    test("a composition survives the removal of all text", async () => {
      await begin(kind, "Hello world.");
      await select(6, 11);
      await ime.compose("ni");
      await bobs("splice", "/note", 0, (await value("/note")).length, "");
      await ime.commit("你");
      await settled("你");
    });

    test("an undo takes back a slow composition as a whole", async () => {
      await begin(kind, "a");
      await page.evaluate(async (kind) => {
        editor.stop();
        window.editor = await bind(kind, doc, "/note", { undo: doc.undoManager({ pause: 0 }) });
        editor.select(1);
      }, kind);
      await ime.compose("n");
      await ime.compose("ni");
      await ime.commit("你");
      await keyboard.press("Control+z");
      await has("a");
    });

    test("the binding follows its item, and its removal and return", async () => {
      await begin(kind, { cards: [{ text: "one" }, { text: "two" }] }, "/cards/1/text");
      await bobs("insert", "/cards", { text: "new" }, 0);
      await keyboard.type("!");
      await bobs("move", "/cards", 2, 0);
      await keyboard.type("?");
      assert.deepEqual(await value("/cards"), [{ text: "two!?" }, { text: "new" }, { text: "one" }]);

      await page.evaluate(() => ((window.second = doc.undoManager()), doc.remove("/cards/0")));
      await keyboard.type("x");
      assert.equal(await shown(), "");
      assert.deepEqual(await value("/cards"), [{ text: "new" }, { text: "one" }]);
      assert.equal((await errors()).length, kind === "textarea" ? 1 : 0);

      await page.evaluate(() => second.undo());
      await select(0);
      await keyboard.type(">");
      await has(">two!?", ">two!?", "/cards/0/text");
    });

    test("a plain string shows, and becomes a text at the first edit", async () => {
      await begin(kind, { note: "Welcome" });
      await has("Welcome");
      await bobs("set", "/note", "Hi. Welcome");
      await keyboard.type(" you");
      await bobs("splice", "/note", 0, 3, "Oh");
      await page.evaluate(() => (bob.splice("/note", 0, 0, "<"), editor.replace(14, 14, ">"), doc.import(bob.save())));
      await has("<Oh Welcome you>");
    });

    test("the first key creates a missing text", async () => {
      await begin(kind, {});
      await keyboard.type("new");
      await has("new");
    });

    test("a value of another kind is not shown and not overwritten", async () => {
      await begin(kind, "text");
      await bobs("set", "/note", { a: "b" });
      await keyboard.type("x");
      assert.deepEqual([await shown(), await value("/note")], ["", { a: "b" }]);
      await errors();
      await bobs("set", "/note", "back");
      await select(4);
      await keyboard.type("!");
      await has("back!");
    });

    test("a failed write shows the document again, and reaches the application", async () => {
      await begin(kind, "start end");
      await page.evaluate(() => editor.replace(6, 6, "half \ud83d"));
      assert.equal((await errors()).length, 1);
      await keyboard.type("!");
      await has("start !end");
    });

    test("a reader changes nothing", async () => {
      await serve(`read-${kind}`, "true");
      await join(page, kind, `read-${kind}`, "eve");
      await select(4);
      await keyboard.type("x");
      if (kind === "textarea") {
        assert.match((await errors()).join(), /only read/);
      } else {
        assert.ok(await page.evaluate(() => editor.view.state.readOnly));
      }
      await has("true");
      await page.evaluate(() => doc.close());
    });

    test("CR LF and CR are one line break, and stay in the document", async () => {
      await begin(kind, "one\r\ntwo\rthree");
      await bobs("splice", "/note", 9, 0, "X");
      await keyboard.type("!");
      await has("one\ntwo\nXthree!", "one\r\ntwo\rXthree!");
      await select(4);
      await keyboard.press("Backspace");
      await has("onetwo\nXthree!", "onetwo\rXthree!");
    });

    test("an emoji replaces another one with the same first half", async () => {
      await begin(kind, "a😀b");
      await select(1, 3);
      await keyboard.insertText("😁");
      await has("a😁b");
      await keyboard.press("Backspace");
      await has("ab");
    });

    test("undo and redo take only own edits, and place the caret", async () => {
      await begin(kind, "[]");
      await page.evaluate(() => editor.replace(1, 1, "mine"));
      await bobs("splice", "/note", 0, 0, "Bob: ");
      for (const redo of ["Control+Shift+Z", "Control+y"]) {
        await select(0);
        await keyboard.press("Control+z");
        await keyboard.press("Control+z");
        await has("Bob: []");
        assert.deepEqual(await selection(), [6, 6]);
        await keyboard.press(redo);
        await has("Bob: [mine]");
        assert.deepEqual(await selection(), [10, 10]);
      }
      const menu = { inputType: "historyUndo", cancelable: true, bubbles: true };
      await page.evaluate((menu) => editor.element.dispatchEvent(new InputEvent("beforeinput", menu)), menu);
      await has("Bob: []");
    });

    test("a paste is a step of its own", async () => {
      await begin(kind, "");
      await page.evaluate(() => navigator.clipboard.writeText("two\r\nlines"));
      await keyboard.type("a");
      await keyboard.press("Control+v");
      await keyboard.type("b");
      await has("atwo\nlinesb");
      await keyboard.press("Control+z");
      await keyboard.press("Control+z");
      await has("a");
    });

    test("a selection keeps its text and its direction", async () => {
      await begin(kind, "one two three");
      await select(7, 4);
      await bobs("splice", "/note", 7, 0, ">");
      await bobs("splice", "/note", 4, 0, "<<");
      assert.deepEqual(await selection(), [9, 6]);
    });

    test("two editors of one text agree, and share their history", async () => {
      await begin(kind, "a");
      await page.evaluate(async (kind) => void (window.second = await bind(kind, doc.at("/note"), "")), kind);
      await keyboard.type("b");
      await page.evaluate(() => second.select(0));
      assert.equal(await page.evaluate(() => second.value()), "ab");
      await keyboard.press("Control+z");
      await has("a");
      await page.evaluate(() => second.stop());
      await select(0);
      await keyboard.press("Control+y");
      await has("ab");
    });

    test("an edit inside a larger change appears once, or not at all", async () => {
      await begin(kind, "a");
      await page.evaluate(() => doc.change(() => (editor.replace(1, 1, "b"), editor.replace(2, 2, "c"))));
      await has("abc");
      const failing = () => doc.change(() => (editor.replace(0, 0, "x"), doc.add("/note", 1)));
      await assert.rejects(page.evaluate(failing), /counter/);
      await has("abc");
    });

    test("an observer may answer an edit with another one", async () => {
      await begin(kind, "");
      await page.evaluate(() => doc.observe("/note", () => doc.get("/note") === "--" && doc.splice("/note", 0, 2, "—")));
      await keyboard.type("--");
      await has("—");
    });

    test("a stopped binding neither shows nor writes", async () => {
      await begin(kind, "a");
      await page.evaluate(() => (editor.stop(), editor.replace(0, 0, "x"), remote("splice", "/note", 1, 0, "b")));
      await has("xa", "ab");
    });

    test("random edits of both sides agree with a plain string", async () => {
      await begin(kind, "");
      assert.equal(await page.evaluate(randomEdits, "\n"), 600);
    });
  });
}

/** Runs in the page. Returns the number of checked edits. */
function randomEdits(lineBreak) {
  let seed = 32;
  const below = (count) => (seed = (seed * 48271) % 2147483647) % count;
  const word = (letters) => Array.from({ length: below(4) }, () => letters[below(letters.length)]).join("");
  const normal = (text) => text.replace(/\r\n|\r|\n/g, lineBreak);
  const range = (parts) => {
    const from = below(parts.length + 1);
    const to = Math.min(parts.length, from + below(parts.length > 12 ? 6 : 2));
    return [parts.slice(0, from).join(""), parts.slice(from, to).join(""), parts.slice(to).join("")];
  };
  let [stored, count] = ["", 0];
  for (; count < 600; count++) {
    let expected;
    if (below(2)) {
      const [[left, old, right], insert] = [range([...stored]), word(["a", "b", "😀", "😁", "\r", "\n", "\r\n"])];
      doc.splice("/note", left.length, old.length, insert);
      expected = [left + insert + right];
    } else {
      // A plain comparison cannot tell equal line breaks apart, so the user replaces a selection with other text.
      const [[left, old, right], insert] = [range(stored.match(/\r\n|[^]/gu) ?? []), word(["a", "c", "😀", "😂", lineBreak])];
      editor.replace(normal(left).length, normal(left + old).length, insert);
      const gap = left.endsWith("\r") && (insert + right).startsWith("\n") ? "\n" : "";
      expected = normal(old) === insert ? [stored, left + gap + insert + right] : [left + gap + insert + right];
    }
    const before = stored;
    stored = doc.get("/note");
    if (!expected.includes(stored) || editor.value() !== normal(stored) || failures.length > 0) {
      return JSON.stringify({ count, before, expected, stored, shown: editor.value(), failures });
    }
  }
  return count;
}

describe("text fields", () => {
  test("an input shows line breaks as spaces, and keeps them", async () => {
    await begin("input", "one\r\ntwo\nthree");
    await keyboard.type("!");
    await has("one two three!", "one\r\ntwo\nthree!");
    await begin("input", "");
    assert.equal(await page.evaluate(randomEdits, " "), 600);
  });

  test("an input that drops spaces does not remove them from the document", async () => {
    await begin("input", " a.example ", "/note", { attributes: { type: "url" } });
    await keyboard.type("/b");
    await has("a.example/b", " a.example/b ");
  });

  test("random compositions keep all text that the user has not replaced", async () => {
    await begin("textarea", "");
    const wrong = await page.evaluate(() => {
      let [seed, letter] = [7, 0x4e00];
      const below = (count) => (seed = (seed * 48271) % 2147483647) % count;
      // Each character occurs once.
      const word = (length) => Array.from({ length }, () => String.fromCharCode(letter++)).join("");
      const range = ({ length }, from = below(length + 1)) => [from, Math.min(length, from + below(length > 15 ? 9 : 3))];
      for (let round = 0; round < 300; round++) {
        const [before, own] = [editor.value(), word(1 + below(2))];
        const [from, to] = range(before);
        editor.select(from, to);
        editor.element.dispatchEvent(new CompositionEvent("compositionstart"));
        editor.replace(from, to, own);
        let theirs = before;
        for (let edits = below(4); edits > 0; edits--) {
          const [[from, to], insert] = [range(theirs), word(below(3))];
          doc.splice("/note", from, to - from, insert);
          theirs = theirs.slice(0, from) + insert + theirs.slice(to);
        }
        editor.element.dispatchEvent(new CompositionEvent("compositionend"));
        const result = doc.get("/note");
        const [left, right] = result.split(own);
        const isRight =
          left + right === [...theirs].filter((character) => !before.slice(from, to).includes(character)).join("") &&
          ![...left].some((character) => before.slice(to).includes(character)) &&
          ![...right].some((character) => before.slice(0, from).includes(character)) &&
          editor.value() === result &&
          editor.selection()[1] === left.length + own.length;
        if (!isRight) {
          return { round, before, from, to, own, theirs, result, shown: editor.value() };
        }
      }
    });
    assert.equal(wrong, undefined);
  });

  test("a cancelled composition shows the edits that have waited", async () => {
    await begin("textarea", "a");
    await ime.compose("ni");
    await bobs("splice", "/note", 0, 0, "Bob ");
    await ime.compose("");
    await keyboard.type("!");
    await has("Bob a!");
  });

  test("leaving the field commits a composition", async () => {
    await begin("textarea", "a");
    await ime.compose("ni");
    await bobs("splice", "/note", 0, 0, "Bob ");
    await page.evaluate(() => editor.element.blur());
    await has("Bob ani");
  });

  test("a value that a script has set without an event deletes nothing", async () => {
    await begin("textarea", "Bob's text");
    await page.evaluate(() => void (editor.element.value = ""));
    await keyboard.type("x");
    await has("xBob's text");
  });

  test("a value that a script has set with an event is an edit", async () => {
    await begin("textarea", "teh cat");
    await page.evaluate(() => {
      editor.element.value = "the cat";
      editor.element.dispatchEvent(new Event("input"));
      // Bob has not seen the correction. His removal shows that the rest was not written again.
      bob.splice("/note", 4, 3, "dog");
      doc.import(bob.save());
    });
    await has("the dog");
  });

  test("a repeated letter goes to the place of the caret", async () => {
    await begin("textarea", "aa");
    await select(0);
    await keyboard.type("a");
    await page.evaluate(() => (bob.splice("/note", 1, 0, "|"), doc.import(bob.save())));
    await has("aa|a");
  });

  test("the reset of a form deletes nothing", async () => {
    await begin("textarea", "Bob's text");
    await page.evaluate(() => document.querySelector("form").insertAdjacentHTML("beforeend", '<input type="reset">'));
    await page.click("[type=reset]");
    await until(async () => (await shown()) === "Bob's text");
    await has("Bob's text");
  });

  test("maxlength limits the user, and does not cut the text of others", async () => {
    await begin("textarea", "ab", "/note", { attributes: { maxLength: 3 } });
    await keyboard.type("cd");
    await bobs("splice", "/note", 0, 0, "Bob ");
    await keyboard.type("e");
    await keyboard.press("Backspace");
    await has("Bob ab");
  });

  test("dragged text moves", async () => {
    await begin("textarea", "one two", "/note", { attributes: { style: "font: 20px monospace; width: 300px" } });
    await select(0, 3);
    const { x, y } = await page.locator("textarea").boundingBox();
    await page.mouse.move(x + 15, y + 12);
    await page.mouse.down();
    await page.mouse.move(x + 250, y + 12, { steps: 5 });
    await page.mouse.up();
    await until(async () => (await shown()).endsWith("one"));
    await has(" twoone");
  });

  test("a remote edit keeps the scroll position", async () => {
    await begin("textarea", "line\n".repeat(200));
    await page.evaluate(() => void (editor.element.scrollTop = 500));
    await bobs("splice", "/note", 900, 0, "Bob");
    await page.evaluate(() => new Promise(requestAnimationFrame));
    assert.equal(await page.evaluate(() => editor.element.scrollTop), 500);
  });

  test("the browser's own history never changes the document", async () => {
    await begin("textarea", "");
    await keyboard.insertText("mine");
    await page.evaluate(() => document.execCommand("undo"));
    await has("", "");
    await keyboard.press("Control+y");
    await has("mine");
  });

  test("without onError, a failed write is an uncaught error", async () => {
    await begin("textarea", "a", "/note", { onError: undefined });
    await page.evaluate(() => doc.close());
    await keyboard.type("x");
    await has("a");
    assert.match(page.errors.splice(0).join(), /closed/);
  });
});

describe("CodeMirror", () => {
  test("the document replaces the first content of the editor", async () => {
    await begin("codemirror", "shared", "/note", { doc: "placeholder" });
    await has("shared");
  });

  test("several selections are one change", async () => {
    await begin("codemirror", "a\r\nb\r\nc");
    await page.evaluate(() => {
      editor.view.dispatch({ selection: cm.EditorSelection.create([1, 3, 5].map((at) => cm.EditorSelection.cursor(at))) });
      window.second = 0;
      doc.observe(() => (window.second += 1));
    });
    await keyboard.type("!");
    await has("a!\nb!\nc!", "a!\r\nb!\r\nc!");
    assert.equal(await page.evaluate(() => second), 1);
  });

  test("other extensions may edit the editor and the document during an update", async () => {
    await begin("codemirror", "");
    await page.evaluate(async () => {
      editor.stop();
      const close = ({ view }) => editor.value() === "(" && view.dispatch({ changes: { from: 1, insert: ")" } });
      const update = ({ state }) => state.doc.length === 3 && doc.get("/note") === "()" && doc.splice("/note", 2, 0, ";");
      const more = [cm.EditorView.updateListener.of(close), cm.ViewPlugin.define(() => ({ update }))];
      window.editor = await bind("codemirror", doc, "/note", { more });
      editor.select(0);
    });
    await keyboard.type("(a");
    await has("(a);");
  });

  test("another text in the same editor leaves both texts as they are", async () => {
    await begin("codemirror", { note: "one", other: "two" });
    await page.evaluate(() => editor.view.dispatch({ effects: cm.StateEffect.reconfigure.of(cm.collaborate(doc, "/other")) }));
    await select(3);
    await keyboard.type("!");
    assert.deepEqual(await value(), { note: "one", other: "two!" });
  });

  test("carets of others have a name and a colour, follow the text, and leave with the editor", async (t) => {
    await serve("carets", "one\r\ntwo three");
    const other = await openPage(t, await browser.newContext(), address);
    const name = "<img src=x onerror=alert(1)>";
    await join(page, "codemirror", "carets", "ann");
    await join(other, "codemirror", "carets", "bob", { name, color: "#0000ff" });
    const isAt = (index) =>
      page.waitForFunction((index) => {
        const box = document.querySelector(".cm-remoteCaret")?.getBoundingClientRect();
        const expected = editor.view.coordsAtPos(index);
        return box && Math.abs(box.left - expected.left) < 2 && Math.abs(box.top - expected.top) < 2;
      }, index);
    const color = () => page.locator(".cm-remoteCaret").evaluate((caret) => getComputedStyle(caret).backgroundColor);

    await other.evaluate(() => editor.select(4, 7));
    await isAt(7);
    assert.equal(await page.textContent(".cm-remoteName"), name);
    assert.equal(await color(), "rgb(0, 0, 255)");
    assert.equal(await page.locator(".cm-remoteSelection").count(), 1);
    await page.evaluate(() => editor.replace(4, 4, "and "));
    await isAt(11);

    await other.evaluate(() => doc.presence.update({ name: { toString: 1 }, color: "red; background: url(/x)" }));
    await page.locator(".cm-remoteName", { hasText: /^bob$/ }).waitFor();
    assert.doesNotMatch(await color(), /255, 0, 0|0, 0, 0, 0/);
    await other.evaluate(() => doc.presence.update({ selection: [null, 5, { anchor: "x", head: {} }] }));
    await page.locator(".cm-remoteCaret").waitFor({ state: "detached" });
    await other.evaluate(() => editor.select(0));
    await isAt(0);
    await other.evaluate(() => editor.stop());
    await page.locator(".cm-remoteCaret").waitFor({ state: "detached" });
  });
});
