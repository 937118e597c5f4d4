// Three replicas of one document in one page. Everything that a user wrote is shown as text, never as HTML.

import { bindText, open } from "/crdt-web/index.js";

const COLUMNS = ["to do", "doing", "done"];
const token = location.hash.slice(1);
const find = (selector, within = document) => within.querySelector(selector);
const create = (template) => find(`#${template}`).content.firstElementChild.cloneNode(true);

/** Asks the server of the demo. */
async function ask(path, order) {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const answer = await fetch(path, order ? { method: "POST", headers, body: JSON.stringify(order) } : { headers });
  if (!answer.ok) {
    throw new Error(await answer.text());
  }
  return answer.json();
}

/** Shows one region. */
async function show(name) {
  const section = create("region");
  section.dataset.region = name;
  find("h2", section).textContent = name;
  find("#regions").append(section);
  const url = new URL(`/regions/${name}`, location);
  url.protocol = location.protocol.replace("http", "ws");
  const board = await open(url, { token, storage: false });

  bindText(board, "/note", find("textarea", section));
  const lists = COLUMNS.map((title) => {
    const column = create("column");
    find("h3", column).textContent = title;
    find(".board", section).append(column);
    return find("ul", column);
  });
  find(".add", section).addEventListener("submit", (event) => {
    event.preventDefault();
    const { title } = event.target.elements;
    board.insert("/cards", { id: crypto.getRandomValues(new Uint32Array(2)).join("-"), title: title.value, column: 0 });
    title.value = "";
  });
  find(".sell", section).addEventListener("click", () => board.add("/stock", -1));

  const draw = () => {
    find("output", section).textContent = board.get("/stock") ?? 0;
    drawCards(board, lists);
  };
  board.subscribe(draw);
  draw();
  return { name, section, board };
}

function drawCards(board, lists) {
  const known = new Map(lists.flatMap((list) => [...list.children]).map((item) => [item.dataset.id, item]));
  const focused = document.activeElement;
  const cards = board.get("/cards") ?? [];
  lists.forEach((list, column) => {
    const items = cards.flatMap((card, index) => {
      if (card?.column !== column) {
        return [];
      }
      const item = known.get(card.id) ?? createCard(board, lists, card.id);
      item.dataset.index = index;
      item.textContent = card.title;
      return [item];
    });
    if (items.some((item, index) => list.children[index] !== item) || list.children.length !== items.length) {
      list.replaceChildren(...items);
    }
  });
  if (focused?.isConnected && focused !== document.activeElement) {
    focused.focus();
  }
}

function createCard(board, lists, id) {
  const item = create("card");
  item.dataset.id = id;
  item.addEventListener("keydown", (event) => {
    const column = lists.indexOf(item.parentElement);
    const place = [...item.parentElement.children].indexOf(item);
    const moves = {
      ArrowLeft: () => column > 0 && move(board, item, column - 1, lists[column - 1].children[place]),
      ArrowRight: () => column < 2 && move(board, item, column + 1, lists[column + 1].children[place]),
      ArrowUp: () => place > 0 && move(board, item, column, item.previousElementSibling),
      ArrowDown: () => item.nextElementSibling && move(board, item, column, item.nextElementSibling.nextElementSibling),
      Delete: () => board.remove(`/cards/${item.dataset.index}`),
    };
    if (moves[event.key]) {
      event.preventDefault();
      moves[event.key]();
    }
  });
  item.addEventListener("pointerdown", (event) => drag(board, lists, item, event));
  return item;
}

/** Moves a card to a column, before another card or to the end. */
function move(board, item, column, before) {
  const from = Number(item.dataset.index);
  const last = board.get("/cards").length - 1;
  const target = before ? Number(before.dataset.index) : last + 1;
  const to = Math.min(target > from ? target - 1 : target, last);
  board.change(() => {
    board.set(`/cards/${from}/column`, column);
    if (to !== from) {
      board.move("/cards", from, to);
    }
  });
}

/** Follows the pointer. This works with a mouse, a pen and a finger. */
function drag(board, lists, item, start) {
  if (start.button !== 0) {
    return;
  }
  item.setPointerCapture(start.pointerId);
  const follow = (event) => {
    item.classList.add("dragged");
    item.style.transform = `translate(${event.clientX - start.clientX}px, ${event.clientY - start.clientY}px)`;
  };
  const end = (event) => {
    const under = document.elementFromPoint(event.clientX, event.clientY);
    item.classList.remove("dragged");
    item.style.transform = "";
    ["pointermove", "pointerup", "pointercancel"].forEach((type) => item.removeEventListener(type, listeners[type]));
    const column = lists.findIndex((list) => list.parentElement.contains(under));
    if (event.type === "pointerup" && column >= 0 && under !== item) {
      move(board, item, column, under.closest("li"));
    }
  };
  const listeners = { pointermove: follow, pointerup: end, pointercancel: end };
  Object.entries(listeners).forEach(([type, listener]) => item.addEventListener(type, listener));
}

/** Shows a link between two regions. A click cuts or heals it. */
function showLink(ends) {
  const button = create("link");
  find(".ends", button).textContent = ends.join(" – ");
  button.addEventListener("click", async () => {
    drawStatus(await ask("/links", { ends, is_up: button.getAttribute("aria-pressed") === "false" }));
  });
  find("#links").append(button);
  return { ends, button };
}

const size = (bytes) => (bytes < 100_000 ? `${(bytes / 1000).toFixed(1)} kB` : `${(bytes / 1e6).toFixed(1)} MB`);

function drawStatus({ regions: status, cuts }) {
  for (const { name, section, board } of regions) {
    const { behind, sent, conflicts } = status.find((region) => region.name === name);
    const { state, unsent } = board.status;
    find(".lag", section).textContent = state === "online" ? `${behind + (unsent ?? 0)} updates` : state;
    find(".sent", section).textContent = size(sent);
    find(".conflicts", section).textContent = conflicts;
  }
  for (const { ends, button } of links) {
    const isUp = !cuts.some((cut) => cut.every((end) => ends.includes(end)));
    button.setAttribute("aria-pressed", isUp);
    find(".state", button).textContent = isUp ? "linked, click to cut" : "cut, click to heal";
  }
  const states = new Set(status.map((region) => region.fingerprint));
  const text = states.size === 1 ? "All regions show the same." : "The regions differ.";
  if (find("#verdict").textContent !== text) {
    find("#verdict").textContent = text;
  }
}

const first = await ask("/status");
const names = first.regions.map((region) => region.name);
const links = names.flatMap((one, index) => names.slice(index + 1).map((other) => showLink([one, other])));
const regions = await Promise.all(names.map(show));
drawStatus(first);
setInterval(async () => {
  try {
    drawStatus(await ask("/status"));
  } catch (error) {
    find("#verdict").textContent = `The demo does not answer: ${error.message}`;
  }
}, 500);
