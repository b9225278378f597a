// The controls of the target's moving picture: play, the timeline, the menus, and each step's reasons.
"use strict";

const TRAVEL = 450, REST = 1000; // at normal speed: half of a message's way, and a frame's stay, in ms
const MOST_TICKS = 400; // a longer timeline marks only requests, faults and the violation
const MOST_UNATTENDED = 150; // a run without an end pauses after so many frames, as each one replays it
const held = new Set(); // the messages that Play and Step leave in flight
let playing = null; // stands for the present run of `play`, so that an earlier one ends

const wait = (milliseconds) => new Promise((done) => setTimeout(done, milliseconds));
const prefersStillness = () => matchMedia("(prefers-reduced-motion)").matches;
const travelTime = () => (prefersStillness() ? 0 : TRAVEL / $("speed").value);
const isDue = (name) => Boolean(shown) && shown.film.due === name && shown.film.stops.includes(shown.film.frame);
const isBroken = () => shown.film.frames[shown.film.frame][1] === "violation";
const arrowed = (label) => label.replace(" -> ", " → ");

// The numbers of the frames that the timeline has.
function visibleFrames() {
  const { frames, frame, stops } = shown.film;
  return [...frames.keys()].filter((at) => $("routine").checked || frames[at][1] !== "routine" ||
    at === frame || at === frames.length - 1 || stops.includes(at));
}

async function move(screen) {
  const { frame, arrived, is_lost, is_at_rest } = screen.film;
  if (frame > shown.film.frame && !is_at_rest) await land(arrived, is_lost, travelTime());
  show(screen, travelTime());
}

function stepOn() {
  ask(() => shown?.film && { go_on: true, held: [...held], shows_routine: $("routine").checked }, move);
}

function stepBack() {
  ask(() => shown?.film?.frame && { frame: visibleFrames().findLast((at) => at < shown.film.frame) });
}

function setPlaying(run) {
  playing = run;
  fill($("play"), run ? "Pause" : "Play").classList.toggle("on", Boolean(run));
}

const pause = () => setPlaying(null);

// Plays until a lesson's next task, the end of a run that was there before, a violation, or rest.
// A counterexample that has ended begins again.
async function play(delay = 0) {
  const run = {};
  setPlaying(run);
  await queue;
  const end = shown?.film?.frames.length - 1;
  if (shown?.film && isBroken()) ask(() => ({ frame: shown.film.stops[0] ?? 0 }));
  await wait(delay);
  for (let count = 1; playing === run; count++) {
    stepOn();
    await queue;
    if (playing !== run) return;
    const { frame, stops, is_at_rest, has_workload } = shown.film;
    const isOver = has_workload ? count === MOST_UNATTENDED : frame === end;
    if (is_at_rest || isBroken() || stops.includes(frame) || isOver) pause();
    else await wait(REST / $("speed").value);
  }
}

// A choice that a lesson has asked for also plays the rest of its task.
function choose(token, link) {
  pause();
  ask(() => ({ link, take: [token] }), async (screen) => {
    await move(screen);
    if (screen.guide?.progress && !screen.film.stops.includes(screen.film.frame)) play(REST / $("speed").value);
  });
}

function showFilm(milliseconds) {
  const { frame, frames, flights } = shown.film, [panel] = shown.sides;
  const focused = document.activeElement.dataset.name;
  for (const id of held) if (!flights.some((each) => each.id === id)) held.delete(id);
  fill($("happened"), frame && make("small", `Step ${shown.at} `), arrowed(frames[frame][0]));
  fill($("judged"), !shown.beside && [verdictOf(panel), !shown.guide && !panel.violations[0]?.cause && rulesHeading(panel, 0)]);
  $("earlier").ariaDisabled = String(!frame);
  $("later").ariaDisabled = String(isBroken());
  $("walk").style.setProperty("--above", `${$("walk").offsetTop}px`);
  showReasons(shown.film);
  showTimeline();
  drawStage(shown);
  drawFlights(milliseconds);
  if (focused) (partNamed(focused) ?? $("stage").querySelector(".due, .flight") ?? $("play")).focus({ preventScroll: true });
}

function showReasons({ frame, arrived, reasons, effect, is_at_rest, is_midway }) {
  if (is_at_rest) {
    const but = held.size ? ", except for the held messages" : "";
    fill($("reasons"), make("p note", `The cluster is at rest${but}: more ticks change nothing. Click a node for a request or a fault.`));
    return;
  }
  fill($("reasons"),
    isBroken() && make("p note", "The run ends here. Play shows it again."),
    is_midway && make("p note", "The faults have ended, and the checker chooses the actions of this step."),
    arrived && make("p meaning", make("b", `${arrived.kind}: `), prose(arrived.meaning)),
    effect && make("p", prose(effect)),
    reasons.length && [make("h2", "Why"), reasons.map(reason)],
    (frame === shown.film.stops[0] || !(reasons.length || is_midway || shown.guide)) && make("p meaning", "Click a node or a message to choose what happens. Play lets the cluster go on."));
}

function reason({ sentence, spec_rules, guards, place, code, is_defect }, index) {
  const ruleButton = ({ id, title, sentence, why, page }) => button([make("b", id), ` ${title}`], () =>
    openText(`${id} ${title}`, make("p", make("b", prose(sentence))), why.split("\n").map((each) => make("p", prose(each))),
      engine.site && link("Read it in the chapter", `${engine.site}${page}.html#${id}`)), "cite");
  const source = () => openText(place, make("p", "The marked lines ran in this step."),
    make("pre", code.map(([line, hasRun]) => make(hasRun ? "mark" : "span", `${line}\n`))));
  // The chief reason gets the whole sentence of its rule, if it has only one.
  const rule = index === 0 && place && spec_rules.length === 1 && make("p spec-rule", prose(spec_rules[0].sentence));
  return make(`div reason ${is_defect ? "defect" : ""}`,
    make("p", is_defect && make("b bad", "The defect: "), prose(sentence)),
    guards.map((each) => make("p guard", make("b", "Here: "), prose(each))),
    spec_rules.map(ruleButton), rule, place && button("The code that ran", source, "cite"));
}

function showTimeline() {
  const { frames, frame, stops } = shown.film, visible = visibleFrames();
  Object.assign($("time"), { max: visible.length - 1, value: visible.indexOf(frame), ariaValueText: frames[frame][0] });
  fill($("ticks"), visible.map((at, index) => {
    const kind = frames[at][1];
    if (visible.length > MOST_TICKS && ["step", "routine"].includes(kind)) return null;
    const tick = make(`span is-${kind} ${at > frame ? "to-come" : ""}`, stops.slice(0, -1).includes(at) && make("small", `${stops.indexOf(at) + 1}`));
    tick.style.left = `${100 * index / Math.max(visible.length - 1, 1)}%`;
    return tick;
  }));
  $("time").onpointermove = ({ offsetX }) => {
    const at = visible[Math.round((offsetX - 8) / ($("time").clientWidth - 16) * (visible.length - 1))];
    $("time").title = arrowed(frames[at]?.[0] ?? "");
  };
}

// While the thumb is dragged, only its last position is asked for.
let soughtFrame = null;
function seek(frame) {
  pause();
  soughtFrame = frame;
  ask(() => {
    const request = soughtFrame !== null && { frame: soughtFrame };
    soughtFrame = null;
    return request;
  }, (screen) => soughtFrame === null && show(screen));
}

function openText(title, ...content) {
  pause();
  fill($("text"), make("div", button("Close", () => $("text").close(), "close"), make("h2", title), content)).showModal();
}

// Opens the choices of a node or message beside it, once the picture stands still.
async function openMenu(name, title, about, more = []) {
  const resumes = playing && shown.film.has_workload;
  pause();
  await queue;
  const anchor = name === $("whole").dataset.name ? $("whole") : partNamed(name), menu = $("menu");
  if (!anchor) return; // the message has arrived meanwhile
  const { link, ahead, film } = shown;
  const items = (film.menus[name] ?? []).map(([token, label, group]) =>
    ({ label, group, isAhead: token === ahead, act: () => choose(token, link) }));
  if (items.length) items.splice(1, 0, ...more.map((each) => ({ ...each, group: items[0].group })));
  const item = (each) => Object.assign(button([make("kbd", `${items.indexOf(each) + 1}`), make("span", each.label)], () => {
    menu.close();
    each.act();
  }, `choice ${each.isAhead ? "ahead" : ""}`), { autofocus: Boolean(each.isAhead) });
  fill(menu, make("div", make("h2", title), about,
    !items.length && make("p note", film.is_midway ? "You can choose before and after the step that ends the faults." :
      isBroken() ? "A run ends at its first violation. Go back to choose." : "Nothing can be chosen here."),
    grouped(items, ({ group }) => group).map(([group, some]) =>
      make(`div ${group === "Faults" ? "faults" : ""}`, !more.length && make("h3", group), some.map(item)))));
  anchor.focus({ preventScroll: true }); // the dialog gives the focus back to it
  menu.onclose = async () => {
    await queue; // the choice may break an invariant, and that has to stay in view
    if (resumes && shown?.film?.has_workload && !isBroken() && !menu.open) play(REST / $("speed").value);
  };
  menu.showModal();
  const { right, top } = anchor.getBoundingClientRect();
  menu.style.left = `${Math.max(8, Math.min(right + 8, innerWidth - menu.offsetWidth - 8))}px`;
  menu.style.top = `${Math.max(8, Math.min(top, innerHeight - menu.offsetHeight - 8))}px`;
}

function openMessageMenu(flight) {
  const act = () => {
    if (!held.delete(flight.id)) held.add(flight.id);
    showFilm(0);
  };
  openMenu(flight.id, `${flight.kind}, ${ends(flight)}`, [make("p", flight.content), make("p meaning", prose(flight.meaning))],
    [{ label: held.has(flight.id) ? "Release" : "Hold", act }]);
}

function menuKey(event) {
  const items = [...$("menu").querySelectorAll("button")];
  const by = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (by) {
    event.preventDefault();
    items.at((items.indexOf(document.activeElement) + by) % items.length)?.focus();
  }
  if (/^[1-9]$/.test(event.key)) items[event.key - 1]?.click();
}

function filmKey(event) {
  const focusNext = (selector) => {
    const all = [...$("stage").querySelectorAll(selector)];
    all[(all.indexOf(document.activeElement) + 1) % all.length]?.focus();
  };
  const act = {
    ArrowLeft: $("earlier").onclick,
    ArrowRight: $("later").onclick,
    Home: () => seek(0),
    End: () => seek(shown.film.frames.length - 1),
    " ": !event.target.closest("button, summary, #routine") && $("play").onclick,
    p: $("play").onclick,
    n: () => focusNext("button.label"),
    m: () => focusNext(".flight"),
  }[event.key];
  if (!act) return;
  event.preventDefault();
  act();
}

function connectFilm() {
  $("play").onclick = () => (playing ? pause() : play());
  $("earlier").onclick = () => { pause(); stepBack(); };
  $("later").onclick = () => { pause(); stepOn(); };
  $("time").oninput = () => seek(visibleFrames()[$("time").value]);
  $("routine").onchange = () => showFilm(0);
  $("whole").onclick = () => openMenu($("whole").dataset.name, "The whole cluster");
  $("menu").onkeydown = menuKey;
  for (const dialog of [$("menu"), $("text")]) dialog.onclick = ({ target }) => target === dialog && dialog.close();
  const redraw = () => $("stage").clientWidth && drawFlights();
  $("stage").addEventListener("scroll", ({ target }) => target.matches(".callers, .keepers") && target.scrollHeight > target.clientHeight && redraw(), true);
  new ResizeObserver(() => { places.clear(); redraw(); }).observe($("stage"));
}
