// The selections of other users in a CodeMirror editor. Layers draw them outside the editable content, so they disturb
// neither an input method nor the clipboard.

import { EditorSelection } from "@codemirror/state";
import { EditorView, RectangleMarker, layer } from "@codemirror/view";

/** @import { EditedText } from "./edited-text.js" */
/** @import { Presence } from "./index.js" */
/** @typedef {{ others: Presence["others"], resolve(anchor: unknown): number | undefined }} Binding */

/** A page sends and draws this many ranges for one user. */
const MOST_RANGES = 8;
const LONGEST_NAME = 60;
/** The height of a name in pixels. */
const LABEL = 16;
const COLOR = /^(#?\w+|(rgba?|hsla?|hwb|(ok)?l(ab|ch))\([\w\s.,%/-]+\))$/;

/**
 * Returns the value of the presence field `selection`.
 * @param {EditorSelection} selection
 * @param {EditedText} text
 * @returns {{ anchor: string, head: string }[]}
 */
export function sharedSelection({ main, ranges }, text) {
  const shared = [main, ...ranges.filter((range) => range !== main)].slice(0, MOST_RANGES);
  try {
    return shared.map(({ anchor, head }) => ({
      // A selection does not grow if somebody types at one of its ends.
      anchor: text.anchor(anchor, anchor < head ? "before" : "after"),
      head: text.anchor(head, head < anchor ? "before" : "after"),
    }));
  } catch {
    // A removed item and a value of another kind have no anchors.
    return [];
  }
}

/**
 * Returns the extension that draws the selections of others.
 * @param {(view: EditorView) => Binding | null} bindingOf
 */
export function remoteSelections(bindingOf) {
  return [
    theme,
    layer({
      above: true,
      class: "cm-remoteLayer",
      update: (update) => update.transactions.length > 0 || update.viewportChanged,
      markers(view) {
        const binding = bindingOf(view);
        return binding?.others.flatMap((other) => markersOf(other, binding, view)) ?? [];
      },
    }),
  ];
}

/**
 * Another page can send any JSON as its presence.
 * @param {Presence["others"][number]} other
 * @param {Binding} binding
 * @param {EditorView} view
 */
function markersOf({ id, user, value }, binding, view) {
  if (!Array.isArray(value?.selection)) {
    return [];
  }
  const name = String((typeof value.name === "string" && value.name) || user || "").slice(0, LONGEST_NAME);
  const color = isColor(value.color) ? value.color : colorOf(id);
  /** @type {Marker[]} */
  const markers = [];
  for (const [index, range] of value.selection.slice(0, MOST_RANGES).entries()) {
    const [anchor, head] = [binding.resolve(range?.anchor), binding.resolve(range?.head)];
    if (anchor === undefined || head === undefined || Math.max(anchor, head) > view.state.doc.length) {
      continue;
    }
    if (anchor !== head) {
      const boxes = RectangleMarker.forRange(view, "", EditorSelection.range(anchor, head));
      markers.push(...boxes.map((box) => new Marker("cm-remoteSelection", box, color, "")));
    }
    const boxes = RectangleMarker.forRange(view, "", EditorSelection.cursor(head));
    markers.push(...boxes.map((box) => new Marker("cm-remoteCaret", box, color, index === 0 ? name : "")));
  }
  return markers;
}

/**
 * `CSS.supports` alone accepts each value with a `var()`.
 * @param {unknown} color
 */
const isColor = (color) => typeof color === "string" && COLOR.test(color) && CSS.supports("color", color);

/** @param {string} id */
function colorOf(id) {
  const hue = [...id].reduce((hash, character) => (hash * 31 + character.charCodeAt(0) * 137) % 360, 0);
  return `hsl(${hue} 70% 38%)`;
}

class Marker {
  /**
   * @param {string} className
   * @param {RectangleMarker} box
   * @param {string} color
   * @param {string} name
   */
  constructor(className, box, color, name) {
    this.className = className;
    this.box = box;
    this.color = color;
    this.name = name;
  }

  /** @param {Marker} other */
  eq(other) {
    return this.className === other.className && this.box.eq(other.box) && this.color === other.color && this.name === other.name;
  }

  draw() {
    const element = this.box.draw();
    element.className = this.className;
    element.style.setProperty("--remote-color", this.color);
    if (this.name) {
      const label = element.appendChild(document.createElement("span"));
      label.className = "cm-remoteName";
      label.textContent = this.name;
      // The editor would cut off a name above its first line.
      label.style[this.box.top < LABEL ? "top" : "bottom"] = "100%";
    }
    return element;
  }
}

const theme = EditorView.baseTheme({
  ".cm-remoteLayer": { pointerEvents: "none", userSelect: "none" },
  ".cm-remoteSelection": { backgroundColor: "var(--remote-color)", opacity: 0.25 },
  ".cm-remoteCaret": { width: "2px", marginLeft: "-1px", backgroundColor: "var(--remote-color)" },
  ".cm-remoteName": {
    position: "absolute",
    left: 0,
    maxWidth: "12em",
    padding: "0 4px",
    borderRadius: "3px",
    overflow: "hidden",
    textOverflow: "ellipsis",
    whiteSpace: "nowrap",
    font: `11px/${LABEL}px system-ui, sans-serif`,
    backgroundColor: "var(--remote-color)",
    color: "white",
  },
  // Black on light colours.
  "@supports (color: lch(from red l c h))": {
    ".cm-remoteName": { color: "lch(from var(--remote-color) calc((60 - l) * 1000) 0 0)" },
  },
});
