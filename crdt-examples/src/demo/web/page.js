// Shows the view that the server reads from its three nodes, and posts the visitor's actions. It merges nothing itself.

const NAMES = { tokyo: "Tokyo", london: "London", "sao-paulo": "São Paulo" };
const REGIONS = Object.keys(NAMES);
const TYPES = { views: "GCounter", credits: "PnCounter", status: "LwwRegister", tags: "OrSet", settings: "LwwMap" };
const POLL_MS = 200;
/** The time to read one step of an example. */
const STEP_MS = 1100;

/** The rows of the README's table. All regions get the edit `before`. Tokyo is cut off during the other edits. */
const EXAMPLES = [
  { field: "views", text: "add 3; add 2", tokyo: [{ add_views: 3 }], london: [{ add_views: 2 }] },
  {
    field: "credits",
    text: "from 5, subtract 4; subtract 3",
    before: { add_credits: 5 },
    tokyo: [{ subtract_credits: 4 }],
    london: [{ subtract_credits: 3 }],
  },
  { field: "status", text: "set “open”; set “closed”", tokyo: [{ set_status: "open" }], london: [{ set_status: "closed" }] },
  {
    field: "tags",
    text: "remove “urgent”; insert it again",
    before: { insert_tag: "urgent" },
    tokyo: [{ remove_tag: "urgent" }],
    london: [{ insert_tag: "urgent" }],
  },
  {
    field: "settings",
    text: "set theme and language; set language",
    tokyo: [{ set_setting: ["theme", "dark"] }, { set_setting: ["language", "ja"] }],
    london: [{ set_setting: ["language", "en"] }],
  },
];

const PHRASES = {
  add_views: (amount) => `adds ${count(amount, "view")}`,
  add_credits: (amount) => `adds ${count(amount, "credit")}`,
  subtract_credits: (amount) => `subtracts ${count(amount, "credit")}`,
  set_status: (status) => `sets the status “${status}”`,
  insert_tag: (tag) => `inserts “${tag}”`,
  remove_tag: (tag) => `removes “${tag}”`,
  set_setting: ([key, value]) => `sets “${key}” to “${value}”`,
};

const find = (selector, parent = document) => parent.querySelector(selector);
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const count = (number, noun) => `${number} ${noun}${number === 1 ? "" : "s"}`;
const names = (regions) => new Intl.ListFormat("en").format(regions.map((region) => NAMES[region]));
const lastChange = ({ restarts, deltas }) => `${restarts} ${deltas[0]?.number}`;
const HINT = find("#step").textContent;

/** The last view from the server. */
let view;
/** Requests run one at a time, so that an old view never replaces a newer one. */
let queue = Promise.resolve();
/** The example that is playing. Another click replaces it. */
let playing;

/** Creates an element. A string becomes a text node, so typed text is never parsed as markup. */
function element(tag, className, ...children) {
  const created = Object.assign(document.createElement(tag), { className });
  created.append(...children);
  return created;
}

/** Splits a sentence at its quotes, so that the writing direction of typed text cannot reverse the other words. */
function isolated(sentence) {
  return sentence.split(/(“.*?”)/).map((part) => Object.assign(element("bdi", "", part), { dir: "ltr" }));
}

/** Replaces the children only if `data` has changed. That keeps the focus and the selection, and screen readers quiet. */
function fill(parent, data, children = () => [data]) {
  const key = JSON.stringify(data);
  if (parent.shown === key) return;
  const hadFocus = parent.contains(document.activeElement);
  parent.shown = key;
  parent.replaceChildren(...children());
  if (hadFocus) parent.closest("form")?.elements[parent.querySelectorAll("button").length].focus();
}

function describe(region, edit) {
  const [[kind, argument]] = Object.entries(edit);
  return `${NAMES[region]} ${PHRASES[kind](argument)}`;
}

/** Posts an action, or only reads if there is none. Then it shows the new view. */
function request(action) {
  const done = queue.then(async () => {
    const headers = { authorization: `Bearer ${location.hash.slice(1)}`, "content-type": "application/json" };
    const options = { method: action ? "POST" : "GET", headers, body: JSON.stringify(action), cache: "no-store" };
    const response = await fetch("cluster", options).catch(() => {
      throw new Error("Cannot reach gossip-demo. Start it again, and open the address that it prints.");
    });
    if (response.status === 413) throw new Error("Nothing was written: the text is too long.");
    if (!response.ok) throw new Error(await response.text());
    show(await response.json());
  });
  queue = done.catch(() => {});
  return done;
}

/** Runs a visitor's action, and shows its error. */
async function attempt(action) {
  fill(find("#error"), "");
  await action().catch((error) => fill(find("#error"), error.message));
}

function show(next) {
  if (view?.restarts === next.restarts) animateArrivals(view.deltas, next.deltas);
  // The result of an example is true only until the next write.
  if (view && !playing && lastChange(view) !== lastChange(next)) fill(find("#step"), HINT);
  view = next;
  find("main").hidden = false;
  find("#verdict").className = view.is_converged ? "converged" : "";
  const difference = view.has_equal_values ? "equal values, but different states" : "the values differ";
  fill(find("#verdict"), view.is_converged ? "Converged: all three states are equal" : `Not converged: ${difference}`);
  view.regions.forEach(showRegion);
  for (const field of Object.keys(TYPES)) showReasons(field);
  fill(find("#deltas"), view.deltas, () => view.deltas.map(deltaRow));
}

function showRegion({ region, is_cut, values, lacks, fingerprint, bytes_sent }) {
  const card = find(`#${region}`);
  card.classList.toggle("cut", is_cut);
  find(`#wire .${region}`).classList.toggle("cut", is_cut);
  // A switch that the visitor has just flipped keeps its position until the server has responded.
  if (!card.isSwitching) find("[role=switch]", card).checked = is_cut;
  find(".lacks", card).classList.toggle("behind", lacks > 0);
  fill(find(".lacks", card), lacks > 0 ? `Lacks ${count(lacks, "update")}` : "Has all updates");
  fill(find(".state", card), `state ${fingerprint.slice(0, 8)} · ${(bytes_sent / 1000).toFixed(0)} kB sent over UDP`);
  const show = (field, children) => fill(find(`[data-field=${field}]`, card), values[field], children);
  show("views");
  show("credits");
  show("status", () => (values.status === null ? [] : [values.status]));
  show("tags", () => values.tags.map((tag) => tagChip(region, tag)));
  show("settings", () => Object.entries(values.settings).map(([key, value]) => element("span", "chip", `${key}: ${value}`)));
}

function tagChip(region, tag) {
  const remove = Object.assign(element("button", ""), { type: "button", ariaLabel: `Remove ${tag}` });
  remove.onclick = () => attempt(() => request({ write: { region, edit: { remove_tag: tag } } }));
  return element("span", "chip", tag, remove);
}

/** Shows one sentence if all regions have the same reason, and otherwise says which regions have which. */
function showReasons(field) {
  const reasons = view.regions.map((region) => region.reasons[field]);
  const different = [...new Set(reasons)];
  const paragraph = (reason) => {
    const regions = REGIONS.filter((_, index) => reasons[index] === reason);
    return element("p", "", different.length > 1 ? element("b", "", `In ${names(regions)}: `) : "", ...isolated(reason));
  };
  fill(find(`#why-${field}`), reasons, () => different.map(paragraph));
}

function deltaRow({ region, edit, bytes, reached }) {
  const waiting = REGIONS.filter((other) => !reached.includes(other));
  const progress = waiting.length > 0 ? element("span", "behind", `not yet in ${names(waiting)}`) : element("span", "", "everywhere");
  const description = element("p", "", ...isolated(describe(region, edit)));
  return element("li", region, element("b", "bytes", `${bytes} B`), description, progress);
}

/** Moves a packet from the writer to each region that has applied a delta since the last view. */
function animateArrivals(before, after) {
  if (matchMedia("(prefers-reduced-motion: reduce)").matches || document.hidden) return;
  const position = (region) => ({ left: `${((REGIONS.indexOf(region) + 0.5) * 100) / 3}%`, visibility: "visible" });
  const sent = {};
  for (const { number, region, bytes, reached } of after.toReversed()) {
    const known = before.find((delta) => delta.number === number)?.reached ?? [region];
    const targets = reached.filter((target) => !known.includes(target));
    if (targets.length > 0) sent[region] = (sent[region] ?? -1) + 1;
    for (const target of targets) {
      const packet = element("b", `bytes packet ${region}`, `${bytes} B`);
      find("#wire").append(packet);
      const timing = { duration: 1000, delay: 200 * sent[region], easing: "ease-in-out" };
      packet.animate([position(region), position(target)], timing).onfinish = () => packet.remove();
    }
  }
}

async function play(example, button) {
  const run = {};
  stopExample();
  playing = run;
  button.ariaCurrent = "true";
  await request("restart");
  const { restarts } = view;
  const write = (region, edit) => [`${describe(region, edit)}.`, { write: { region, edit } }];
  const steps = [
    ["Three empty nodes connect.", undefined, true],
    ...(example.before ? [[...write("sao-paulo", example.before), true]] : []),
    ["Tokyo is cut off.", { switch: { region: "tokyo", is_cut: true } }],
    ...example.tokyo.map((edit) => write("tokyo", edit)),
    ...example.london.map((edit) => write("london", edit)),
    ["Tokyo reconnects, and the deltas merge.", { switch: { region: "tokyo", is_cut: false } }, true],
  ];
  const isCurrent = () => playing === run && view.restarts === restarts;
  for (const [index, [text, action, mustConverge]] of steps.entries()) {
    if (!isCurrent()) break;
    fill(find("#step"), `Step ${index + 1} of ${steps.length}: ${text}`);
    await request(action);
    await sleep(STEP_MS);
    while (mustConverge && isCurrent() && !view.is_converged) {
      const cut = view.regions.filter(({ is_cut }) => is_cut).map(({ region }) => region);
      if (cut.length > 0) fill(find("#step"), `The example continues when you reconnect ${names(cut)}.`);
      await sleep(POLL_MS);
    }
  }
  if (playing !== run) return;
  stopExample(isCurrent() ? `Merged. ${view.regions[0].reasons[example.field]}` : "Another tab has started over.");
}

function stopExample(text = "") {
  playing = undefined;
  find("[aria-current]")?.removeAttribute("aria-current");
  fill(find("#step"), text);
}

function createRegion(region) {
  const card = find("#region").content.firstElementChild.cloneNode(true);
  Object.assign(card, { id: region, ariaLabel: NAMES[region] }).classList.add(region);
  find("h2", card).append(NAMES[region]);
  find("[role=switch]", card).onchange = async ({ target }) => {
    card.isSwitching = true;
    await attempt(() => request({ switch: { region, is_cut: target.checked } }));
    card.isSwitching = false;
  };
  card.onsubmit = (event) => {
    event.preventDefault();
    const inputs = [...event.target.querySelectorAll("input")];
    const values = inputs.map((input) => (input.type === "number" ? input.valueAsNumber : input.value));
    const edit = { [event.submitter.value]: values.length > 1 ? values : values[0] };
    for (const input of inputs.filter(({ type }) => type === "text")) input.value = "";
    const restoreInputs = (error) => {
      for (const [index, input] of inputs.entries()) input.value ||= values[index];
      throw error;
    };
    attempt(() => request({ write: { region, edit } }).catch(restoreInputs));
  };
  find("#regions").append(card);
  find("#wire").append(element("span", `node ${region}`, NAMES[region]));
}

REGIONS.forEach(createRegion);
for (const example of EXAMPLES) {
  const type = TYPES[example.field];
  const button = element("button", "", element("b", "", type), element("span", "", example.text));
  button.ariaLabel = `Play ${type}: ${example.text}`;
  button.onclick = () => attempt(() => play(example, button));
  find("#plays").append(button);
  const reason = Object.assign(element("dd", ""), { id: `why-${example.field}` });
  find("#reasons").append(element("dt", "", element("code", "", type)), reason);
}
find("#restart").onclick = () => {
  stopExample(HINT);
  attempt(() => request("restart"));
};

for (let hasFailed = false; ; await sleep(POLL_MS)) {
  try {
    await request();
    if (hasFailed) fill(find("#error"), "");
    hasFailed = false;
  } catch (error) {
    hasFailed = true;
    stopExample();
    fill(find("#error"), error.message);
    find("#verdict").className = "";
    fill(find("#verdict"), "Not connected");
  }
}
