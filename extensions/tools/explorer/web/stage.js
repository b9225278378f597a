// Draws the nodes of the target protocol, and moves messages between them (see target_film.py).
// Those who ask are on the left, those who keep segments on the right, and the network is between.
"use strict";

const CROWD = 12; // with more messages in flight, each shows only its kind
const FEW_CALLERS = 3; // a cluster with no more has room for larger text
let staged = null; // the screen that is drawn
let places = new Map(); // where each message waits, so that it stays there

const partNamed = (name) => $("stage").querySelector(`[data-name="${CSS.escape(name)}"]`);
const lastDigits = (offsets) => offsets.replace(/\d{3,}(\d\d)/g, "…$1");
const isFact = ({ kind }) => kind === "fact";

function drawStage(screen) {
  staged = screen;
  const scrolled = $("stage").querySelector(".keepers")?.scrollLeft ?? 0;
  fill($("stage"), staged.sides.map(cluster));
  for (const keepers of $("stage").querySelectorAll(".keepers")) {
    keepers.scrollLeft = scrolled;
    const changed = [...keepers.querySelectorAll(".changed:not(.fact)")].pop();
    if (changed) scrollToShow(keepers, changed);
  }
  // The clients show as many of their last requests as fit. Their menu has the others.
  for (const calls of $("stage").querySelectorAll(".as-clients .facts")) {
    while (calls.children.length > 1 && calls.scrollHeight > calls.clientHeight) calls.firstChild.remove();
  }
}

function scrollToShow(keepers, part) {
  const { left, right } = part.getBoundingClientRect();
  const hiddenLeft = keepers.querySelector(".head").getBoundingClientRect().right - left;
  const hiddenRight = right - keepers.getBoundingClientRect().right;
  if (hiddenLeft > 0) keepers.scrollLeft -= hiddenLeft + 24;
  else if (hiddenRight > 0) keepers.scrollLeft += hiddenRight + 24;
}

function cluster(panel, index) {
  const [callers, keepers] = panel.picture;
  const segments = keepers.boxes.find(({ kind }) => kind === "ruler").boxes.length;
  const table = make("div keepers", keepers.boxes.map((each) => node(each, index === 0)));
  table.style.gridTemplateColumns = `var(--head) ${"max-content ".repeat(segments)} 1fr`;
  table.style.gridTemplateRows = keepers.boxes.map(({ kind, text }) => `var(--${text || kind}-row)`).join(" ");
  return make(`div cluster ${callers.boxes.length <= FEW_CALLERS ? "roomy" : ""}`,
    staged.beside && make("div heading", rulesHeading(panel, index), verdictOf(panel)),
    make("div callers", callers.boxes.map((each) => node(each, index === 0))),
    !staged.beside && Object.assign(make("div"), { id: "network", role: "group", ariaLabel: "Messages in flight" }),
    table);
}

function node({ kind, title, text, boxes, style, note }, isLive) {
  const segments = boxes.filter((each) => !isFact(each) && each.kind !== "nothing").map(segmentPart);
  if (kind === "ruler") return make("div ruler", make("div head", segments.length ? title : "no segments"), segments);
  const name = make(`${isLive ? "button" : "div"} label`, make("b", title), " ", make("small", text), " ", note && make("em", note));
  const facts = boxes.filter((each) => isFact(each) && each.text !== "none")
    .map((each) => ({ ...each, text: each.text.replace(" => ", "\n→ ").replace(", ✗ ", "\n✗ ") }));
  const element = make(`div node as-${text || "clients"} ${style}`,
    make("div head", name, make("div facts", facts.map(box))), segments);
  if (isLive) {
    name.dataset.name = title;
    name.ariaHasPopup = "dialog";
    element.classList.toggle("acting", staged.film.actor === title);
    name.classList.toggle("due", isDue(title));
    element.onclick = () => openMenu(title, `${title} ${text}`, [facts.map(box),
      boxes.filter((each) => each.note).map((each) => make("p", `${each.title}: ${each.note}`))]);
  }
  return element;
}

// What a node has of one segment. The rows have equal cells, and marks take no room.
function segmentPart(part) {
  if (part.kind === "listed") {
    const [, ...lost] = part.note.split(" ");
    const word = (each) => [lost.includes(each) ? Object.assign(make("s", each), { title: "This disk is lost" }) : each, " "];
    const lines = part.text.split(", ").map((each) => make("div", each.split(" ").map(word)));
    return make(`div listed ${part.style} ${part.is_changed ? "changed" : ""}`, make("b", part.title), lines);
  }
  const cell = ({ kind, title, text, style, note, is_changed }) => {
    if (kind === "record") {
      const words = [make("span unseen", `offset ${title}: `), text, note && make("small", note)];
      return make(`div cell record ${style} ${is_changed ? "changed" : ""}`, words);
    }
    if (kind === "offset" || kind === "blank") return Object.assign(make(`div cell ${kind}`, lastDigits(title)), { title });
    return make(`div mark is-${kind}`, title && make(`span ${is_changed ? "new" : ""}`, title, make("span at", ` ${lastDigits(text)}`)));
  };
  const caption = make("div caption", part.text && make("span", make("span unseen", `${part.title}: `), part.text));
  const lead = part.note && Object.assign(make("div lead", make("span", part.note)), { title: part.note });
  return make(`div strip ${part.style}`, caption, make("div cells", part.boxes.map(cell)), lead);
}

// Where messages leave and reach a node, measured from the corner of the network.
function portOf(name) {
  const area = $("network").getBoundingClientRect(), element = partNamed(name).closest(".node");
  const { top, height } = element.getBoundingClientRect();
  const y = Math.max(0, Math.min(area.height, top + height / 2 - area.top));
  return { x: element.closest(".callers") ? 0 : area.width, y };
}

// The free place that is nearest to the middle of a message's way.
function placeFor(flight, size) {
  const { clientWidth: width, clientHeight: height } = $("network");
  const from = portOf(flight.sender), to = portOf(flight.to);
  const wanted = { x: (from.x + to.x) / 12 + width * 5 / 12, y: (from.y + to.y) / 2 };
  const overlaps = (x, y) => [...places.values()].filter((other) =>
    Math.abs(other.x - x) < (other.width + size.width) / 2 + 2 &&
    Math.abs(other.y - y) < (other.height + size.height) / 2 + 3).length;
  let best = { cost: Infinity };
  const columns = $("network").matches(".crowded") ? [width * 0.27, width * 0.73] : [wanted.x];
  for (const x of columns) {
    for (let y = size.height / 2; y <= height - size.height / 2; y += 3) {
      const cost = overlaps(x, y) * 1e4 + Math.hypot(x - wanted.x, y - wanted.y);
      if (cost < best.cost) best = { x, y, cost, ...size };
    }
  }
  return best;
}

// The two halves of a message's way, as paths of SVG: to its place, and from there to its receiver.
function wayOf(flight, place) {
  const from = portOf(flight.sender), to = portOf(flight.to);
  const bend = (port) => `${from.x === to.x ? place.x : (port.x + 2 * place.x) / 3} ${port.y}`;
  return {
    out: `M ${from.x} ${from.y} Q ${bend(from)} ${place.x} ${place.y}`,
    on: `M ${place.x} ${place.y} Q ${bend(to)} ${to.x} ${to.y}`,
    tip: `M ${to.x} ${to.y} l ${to.x ? -10 : 10} -5 v 10 z`,
  };
}

function wire(flight, place, style) {
  const svg = (tag, attributes) => {
    const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
    for (const each of Object.entries(attributes)) element.setAttribute(...each);
    return element;
  };
  return fill(svg("svg", { class: `way ${style}`, "aria-hidden": true }),
    Object.entries(wayOf(flight, place)).map(([part, d]) => svg("path", { class: part, d })));
}

const ends = ({ sender, to }) => `${sender} → ${to}`.replace("the clients", "client");

function drawFlights(milliseconds = 0, more = []) {
  if (!$("network")) return;
  const flights = staged.film.flights.filter((each) => $("routine").checked || !each.is_routine || held.has(each.id))
    .concat(more);
  const isCrowded = flights.length > CROWD, before = places;
  fill($("network")).classList.toggle("crowded", isCrowded);
  places = new Map([...before].filter(([id, place]) =>
    place.isCrowded === isCrowded && flights.some((each) => each.id === id)));
  for (const flight of flights) {
    const role = partNamed(flight.sender).closest(".node").classList[1];
    const style = [role, flight.is_routine && "routine", held.has(flight.id) && "held"].filter(Boolean).join(" ");
    const pill = button([make("b", flight.kind), make("small", ` ${held.has(flight.id) ? "held" : ends(flight)}`),
      make("span", ` ${flight.content}`)], () => openMessageMenu(flight), `flight ${style}`);
    Object.assign(pill, { ariaHasPopup: "dialog", title: `${ends(flight)}: ${flight.kind} ${flight.content}` });
    pill.dataset.name = flight.id;
    pill.classList.toggle("due", isDue(flight.id));
    $("network").append(pill);
    const place = places.get(flight.id) ?? placeFor(flight, { width: pill.offsetWidth, height: pill.offsetHeight });
    places.set(flight.id, { ...place, isCrowded });
    pill.style.offsetPath = `path("${wayOf(flight, place).out}")`;
    pill.after(wire(flight, place, style));
    if (milliseconds && !before.has(flight.id)) {
      pill.animate({ offsetDistance: ["0%", "100%"], transform: ["scale(.4)", "none"] }, { duration: milliseconds, easing: "ease-out" });
      pill.nextSibling.animate({ opacity: [0, 1] }, milliseconds);
    }
  }
}

// Lets a message of the picture reach its receiver, or fall out of the network.
async function land(flight, isLost, milliseconds) {
  if (!flight || !milliseconds || !$("network")) return;
  if (!partNamed(flight.id)) { // an old message once more, or polling that has come to matter
    drawFlights(milliseconds, [flight]);
    await wait(milliseconds);
  }
  const pill = partNamed(flight.id);
  if (!pill) return;
  const timing = { duration: milliseconds, easing: "ease-in", fill: "forwards" };
  if (isLost) {
    pill.classList.add("lost");
    pill.animate({ opacity: [1, 0], transform: ["none", "translateY(3rem) rotate(20deg)"] }, timing);
  } else {
    pill.style.offsetPath = `path("${wayOf(flight, places.get(flight.id)).on}")`;
    pill.animate({ offsetDistance: ["0%", "100%"], transform: ["none", "scale(.4)"] }, timing);
  }
  await wait(milliseconds);
}
