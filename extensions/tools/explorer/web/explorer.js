// Displays the screens that `engine` answers (see screens.py). It knows nothing of the protocol.
"use strict";

const $ = (id) => document.getElementById(id);
const MOST_BYTES = 4 << 20;
const SECONDS = 5;
const GROUPS = {
  "The machine": "budgets, which say how often each of its actions may happen",
  Scopes: "small clusters that run the protocol as specified",
  Bugs: "the known bugs of Malachi that have a run, the worst first and the fixed ones last",
  Counterexamples: "runs in which the documented protocol violates a property",
  Defects: "bugs that we inject on purpose, to test the invariants",
  Assumptions: "what breaks when a disk, a network or a person fails",
  "Target protocol": "four roles that exchange messages, and their seeded defects",
};
const HINTS = {
  view: "This frontend's cached copy of the control plane",
  "writes to": "The active segment, as far as this frontend knows",
  counter: "This frontend's guess of the next offset",
  journal: "This frontend's own commands since its last refresh",
};

let shown = null; // the screen, unless the page shows the catalog or an error
let answered = null; // the reply to the chosen answer, for as long as its question is shown
let addressTimer;
let typed = "", typingTimer; // the digits of a choice's number, while more may follow
let queue = Promise.resolve();
let branches = new Map(), branchesOf = ""; // the other ways by their links, and the subject they belong to
let clicked = null; // the button on which the last click began

// An element from "tag class class". Strings become text, never markup.
function make(name, ...children) {
  const [tag, ...classes] = name.split(" ").filter(Boolean);
  const element = document.createElement(tag);
  element.classList.add(...classes);
  return fill(element, ...children);
}

function fill(element, ...children) {
  element.replaceChildren(...children.flat(Infinity).filter(Boolean));
  return element;
}

const button = (words, onclick, style = "") => Object.assign(make(`button ${style}`, words), { onclick });
const link = (words, href) => Object.assign(make("a", words), { href });
const marked = (text, sign, tag) => text.split(sign).map((each, at) => (at % 2 ? make(tag, each) : each));
const prose = (text) => marked(text, "`", "code");
const notify = (lines) => fill($("notices"), lines.length && make("p note", prose(lines.join(" "))));

// A disclosure whose content is made when it is opened.
function folded(style, summary, content) {
  const inside = make("div"), ontoggle = () => fill(inside, content());
  return Object.assign(make(`details ${style}`, make("summary", summary), inside), { ontoggle });
}

function grouped(items, keyOf) {
  const groups = new Map(items.map((each) => [keyOf(each), []]));
  for (const each of items) groups.get(keyOf(each)).push(each);
  return [...groups];
}

// Requests wait for each other, and each is made from the screen that the one before has left.
function ask(request, then = show) {
  queue = queue.then(async () => {
    try {
      const asked = request();
      if (!asked) return;
      const reply = JSON.parse(await engine.ask(JSON.stringify({ link: shown?.link, ...asked })));
      if (reply.error) throw new Error(reply.error);
      if (reply.catalog) await showCatalog(reply);
      else await then(reply.screen);
    } catch (error) {
      pause();
      if (!shown) showPage("This cannot be opened", "", $("home").hidden ? "" : "home");
      fill($("found"));
      notify([error.message]);
      scrollTo(0, 0);
    }
  });
}

function go(request) {
  pause();
  ask(() => request);
}

const back = () => ask(() => shown?.at && { at: shown.at - 1 });
const forward = () => ask(() => shown?.ahead && { take: [shown.ahead] });

function takeTyped() {
  const choice = shown?.choices[typed - 1];
  typed = "";
  return choice && { take: [choice[0]] };
}

// With 15 choices, a 1 waits a moment for a second digit, and a 2 is taken at once.
function typeDigit(digit) {
  clearTimeout(typingTimer);
  typed += digit;
  if (!shown || typed * 10 > shown.choices.length) return takeTyped();
  typingTimer = setTimeout(() => ask(takeTyped), 1000);
}

function openAddress() {
  const address = location.hash.slice(1);
  pause();
  ask(() => {
    // The browser's Back leaves a run just as another choice does.
    if (shown && !shown.film) keepBranch(shown.link, `At step ${shown.at}: ${shown.labels[shown.at]}`);
    shown = null;
    held.clear();
    places.clear();
    document.querySelector("dialog[open]")?.close();
    showPage("Opening…", "Loading the model can take a few seconds.", "");
    return { link: address };
  }, (screen) => {
    history.replaceState(null, "", `#${screen.link}`);
    show(screen);
    $("title").focus();
    // A link with steps was shared for the state that it shows, so it stands still.
    if (screen.film?.has_workload && !address.includes("steps=") && !prefersStillness()) play(REST);
  });
}

// The other ways of each subject last as long as the browser's tab.
function loadBranches(link) {
  const subject = link.split("&").filter((each) => /^(open|scope|case)=/.test(each)).join("&");
  if (subject === branchesOf) return;
  branchesOf = subject;
  branches = new Map();
  try {
    branches = new Map(JSON.parse(sessionStorage.getItem(subject)));
  } catch { /* without storage, they last until the next subject */ }
}

function keepBranch(link, words) {
  if (!branchesOf || [...branches.keys()].some((other) => isPartOf(link, other))) return;
  branches = new Map([...branches].filter(([other]) => !isPartOf(other, link))).set(link, words);
  try {
    sessionStorage.setItem(branchesOf, JSON.stringify([...branches]));
  } catch { /* as above */ }
}

// Whether one link's run is the beginning of another's. A saved case's own run has no `steps`.
function isPartOf(link, other) {
  const [own, longer] = [link, other].map((each) => new URLSearchParams(each));
  const steps = own.get("steps");
  return steps === "none" || own.get("rule") === longer.get("rule") && `${longer.get("steps")},`.startsWith(`${steps},`);
}

function showPage(title, about, part) {
  if ($("title").textContent !== title) document.title = `${title} - malachi-model`;
  fill($("title"), title);
  fill($("about"), about);
  for (const each of ["home", "walk"]) $(each).hidden = each !== part;
  if (part !== "home") closePreview();
}

function showCatalog({ catalog, questions }) {
  showPage("Step through Malachi.Broker", "Choose what happens next in a small cluster of Malachi, and see " +
    "what each participant knows. Every step runs the functions that the model checker searches.", "home");
  notify([]);
  for (const [list, wanted] of [["lessons", "Lessons"], ["target-lessons", "Target lessons"]]) {
    fill($(list), catalog.filter(([group]) => group === wanted).map(([, name, words]) =>
      make("li", link(words, `#${name}`), make("p", questions[name]))));
  }
  $("filter").oninput = () => {
    const wanted = $("filter").value.trim().toLowerCase();
    const found = catalog.filter((each) => GROUPS[each[0]] && each.join(" ").toLowerCase().includes(wanted));
    fill($("catalog"), !found.length && "Nothing found.", grouped(found, ([group]) => group).map(([group, some]) =>
      Object.assign(make("details",
        make("summary", make("b", group), `: ${GROUPS[group]}`),
        make("ul", some.map(([, name, words]) => make("li", link(name, `#${name}`), ` ${words}`))),
      ), { open: Boolean(wanted) })));
  };
  $("filter").oninput();
  return startPreview();
}

// The frames of a film share one entry of the history. Browsers limit how often that may change.
function updateAddress(link, isFrame) {
  const before = location.hash;
  clearTimeout(addressTimer);
  if (isFrame) addressTimer = setTimeout(() => location.hash === before && history.replaceState(null, "", `#${link}`), 120);
  else if (before.slice(1) !== link) history.pushState(null, "", `#${link}`);
}

// In the picture of the target, new messages take `milliseconds` to reach their places.
function show(screen, milliseconds = 0) {
  const focused = document.activeElement, region = focused.closest("section")?.id;
  const isChosen = $("dock").contains(focused);
  const opened = [...$("sides").querySelectorAll("details")].map((each) => each.open);
  const isCompared = shown && !shown.beside && screen.beside;
  updateAddress(screen.link, screen.film && shown?.film && !screen.left);
  shown = screen;
  typed = "";
  loadBranches(screen.link);
  if (screen.left) keepBranch(...screen.left);
  const isNamed = screen.guide || screen.film || screen.title.endsWith(screen.scope);
  showPage(screen.title, [prose(screen.about), !isNamed && make("small", ` Scope: ${screen.scope}`)], "walk");
  notify(screen.notices);
  $("walk").classList.toggle("two", screen.sides.length > 1);
  $("walk").classList.toggle("failed", screen.sides.some((each) => each.violations.length));
  $("walk").classList.toggle("log", screen.is_log);
  $("walk").classList.toggle("target", screen.scope === "target");
  $("larger").hidden = !screen.film?.has_workload;
  fill($("now"), screen.at && make("small", `Step ${screen.at} `), screen.labels[screen.at]);
  fill($("meaning"), prose(screen.meaning));
  $("back").ariaDisabled = String(!screen.at);
  $("forward").ariaDisabled = String(!screen.ahead);
  fill($("marked"), screen.beside ? "differs between the two" : "changed by the last step");
  fill($("own-words"), Object.entries(screen.words).map(([word, meaning]) => [make("dt", word), make("dd", meaning)]));
  fill($("sides"), screen.sides.map(screen.film ? allValues : side));
  $("sides").querySelectorAll("details").forEach((each, at) => { each.open = opened[at]; });
  fill($("guide"), screen.guide && guide(screen.guide));
  fill($("done"));
  $("sent").hidden = !screen.scope || !screen.at;
  const silence = screen.meaning ? "It puts no message into the network." : "No message reaches a server.";
  fill($("messages"), (screen.messages.length ? screen.messages : [silence]).map((each) => make("li", each)));
  fill($("diagram"), screen.diagram && Object.assign(make("img"),
    { src: `data:image/svg+xml,${encodeURIComponent(screen.diagram)}`, alt: "The run as a sequence diagram",
      onload: () => $("diagram").scrollIntoView() }));
  showChoices(screen.film ? { ...screen, choices: [] } : screen);
  if (screen.film) showFilm(milliseconds);
  else for (const each of ["stage", "judged"]) fill($(each));
  showFound(screen.searched);
  const { verdict, violations } = screen.sides[0];
  fill($("spoken"), [`${$(screen.film ? "happened" : "now").textContent}.`, `${verdict}.`, violations[0]?.sentence,
    screen.guide?.text.replaceAll("**", "")].join(" "));
  showSteps(screen); // last, as it measures the page
  if (screen.film) {
    if (document.activeElement === document.body) $(region === "guide" ? "guide" : "play").focus({ preventScroll: true });
    if (isCompared || focused.closest("#steps")) scrollTo(0, 0);
    return;
  }
  if (!focused.isConnected || region === "past") {
    const near = { past: $("steps").querySelector("[aria-current]"), guide: $("guide") }[region];
    (near ?? $(screen.is_log ? "now" : "next-title")).focus({ preventScroll: true });
    if (!screen.searched) showEffect(screen, isChosen);
  }
  if (isCompared) $("state").scrollIntoView();
}

// Scrolls to the lesson's next task or to the picture. A phone keeps the part of the picture that
// its user is watching, unless the chosen step broke an invariant.
function showEffect({ guide, beside, breaking, at }, isChosen) {
  const isTask = guide && !beside, part = $(isTask ? "guide" : "state");
  const { top, bottom } = part.getBoundingClientRect();
  const isPhone = getComputedStyle($("dock")).position === "fixed";
  const isWatched = isPhone && !isTask && top < 0 && bottom > innerHeight / 3 && !breaking.includes(at);
  if (isPhone && isChosen ? !isWatched : top < 0) part.scrollIntoView();
}

function box({ kind, title, text, boxes, style, note, is_changed, was }) {
  const isPanel = ["plane", "frontend", "brokers", "card"].includes(kind);
  const words = (title || text) && make(`${isPanel ? "h3" : "div"} words`,
    title && make("span name", kind === "record" ? `offset ${title}` : title), " ",
    text && make("span text", text, was && !shown?.beside && was.length < 8 && make("small", ` (was ${was})`)), " ",
    note && make("span remark", note),
    is_changed && make("span unseen", shown?.beside ? " (differs)" : " (changed)"));
  if (Object.hasOwn(HINTS, title)) words.title = HINTS[title];
  return make(`div ${kind} ${style} ${is_changed ? "changed" : ""}`, words,
    boxes.length && make("div inside", boxes.map(box)));
}

function side(panel, index) {
  return make("div side", rulesHeading(panel, index), verdictOf(panel),
    make("div picture", panel.picture.map(box)), allValues(panel));
}

function rulesHeading({ rules }, index) {
  const isPlain = !shown.beside && !/(^|&)rule=/.test(shown.link);
  return make("div", !isPlain && make("h3 rules", rules), index && make("p actions",
    button("Go on under these rules", () => go({ swap: true })), button("Close", () => go({ beside: "" }))));
}

function verdictOf({ verdict, violations, notes, invariants, is_excused }) {
  const [first, ...others] = violations;
  return make("div",
    folded(`verdict ${violations.length ? "bad" : shown.is_log || is_excused ? "" : "good"}`, verdict, () => shown.is_log ?
      [make("p", prose("`malachi-model judge` reports:")), make("pre", invariants.join("\n"))] :
      [make("p", "These invariants are checked at each step:"), make("ul", invariants.map((each) => make("li", each)))]),
    first && violation(first),
    others.length && make("details more",
      make("summary", `${others.length} more violation${others.length > 1 ? "s" : ""} in this run`),
      others.map((each) => violation(each, each.cause?.text === first.cause?.text))),
    notes.map((each) => make("p note", prose(each))));
}

function allValues({ values }) {
  return folded("", shown.is_log ? "All fields of this event" : "All values of this state", () =>
    make("dl", Object.entries(values).map(([name, value]) => [make("dt", name), make("dd", value)])));
}

// The harm comes first. The name of a property reads as good news, so it is always labelled as violated.
function violation({ step, sentence, rule_id, rule, page, cost, verb, contradicts, invariant, cause }, isCauseTold) {
  const [, headline, detail] = sentence.match(/^(.*?(?:\. |$))(.*)$/s);
  const id = engine.site && page ? link(rule_id, `${engine.site}${page}.html#${rule_id}`) : rule_id;
  return make("div violation",
    make("p harm", make("b", `✗ Step ${step} ${verb}: ${headline}`), make("span", detail)),
    contradicts.map(([at, label]) => make("p", button(`It contradicts step ${at}: ${label}`, () => go({ at })))),
    cost && make("p", make("b", "What it can cost: "), cost),
    invariant && make("p", make("b", "Violated property: "), `“${invariant}”`),
    !cause && rule_id && make("p spec-rule", id, ": ", prose(rule)),
    cause && !isCauseTold && [make("p cause", make("b", "Cause: "), prose(cause.text)),
      cause.spec_rules.map((each) => wholeRule(cause.heading, each))]);
}

// A defect may break any of a rule's cases, so the rule's first sentence is never quoted alone.
function wholeRule(heading, { id, title, sentence, why, page }) {
  return folded("cause", [make("b", `${heading}: `), `${id} `, prose(title)], () => [
    [sentence, ...why.split("\n")].map((each) => make("p", prose(each))),
    engine.site && make("p", link("Read it in the chapter", `${engine.site}${page}.html#${id}`))]);
}

function guide({ question, text, progress, back, answers, beside, what_if, following }) {
  const why = Object.assign(make("p why"), { role: "status" });
  if (!answers.some((each) => each.why === answered)) answered = null;
  const answer = (each) => {
    const choose = () => {
      answered = each.why;
      made.classList.add(each.is_right ? "good" : "bad");
      fill(why, make("b", each.is_right ? "Right. " : "No. "), each.why);
    };
    const made = button(each.text, choose);
    if (each.why === answered) choose();
    return made;
  };
  return [
    make("h2", question, progress && make("small", ` ${progress}`)),
    make("p", marked(text, "**", "b")),
    answers.length && [make("div answers", make("b", "Your answer:"), answers.map(answer)), why],
    make("p actions",
      shown.film && progress && button("Do it for me", () => play()),
      back !== null && button("Back to the lesson", () => go({ at: back })),
      beside && !shown.beside && button(what_if, () => go({ beside })),
      answers.length && (following ? link("Next lesson →", `#${following}`) : link("Explore by yourself →", shown.film ? "#sandbox" : "#"))),
  ];
}

function showSteps({ link, labels, at, breaking, noted, flags }) {
  const rows = $("steps").children;
  labels.forEach((label, step) => {
    const own = flags[step] ? ` ${flags[step]}` : "";
    const flag = own + (/[✗≠]/.test(own) ? "" :
      breaking.includes(step) ? " ✗ violates an invariant" : noted.includes(step) ? " ≠ not as the case says" : "");
    if (rows[step]?.textContent !== `${step}${label}${flag}`) {
      const words = [make("small", String(step)), make("span", label, flag && make("b", flag))];
      fill(rows[step] ?? $("steps").appendChild(make("li")), button(words, () => go({ at: step })));
    }
    rows[step].firstChild.classList.toggle("later", step > at);
    rows[step].firstChild.ariaCurrent = step === at ? "step" : null;
  });
  while (rows.length > labels.length) rows[labels.length].remove();
  $("steps").scrollTop = $("steps").children[at].offsetTop - $("steps").clientHeight / 2;
  const others = [...branches].filter(([other]) => !isPartOf(other, link));
  fill($("branches"), others.length && make("h3", "Other ways that you took"), others.map(([other, words]) =>
    button(words, () => {
      keepBranch(shown.link, `At step ${at}: ${labels[at]}`);
      go({ link: other });
    }, "choice")));
}

function showChoices({ link, choices, ahead, guide, switches, beside }) {
  const choice = (each) => {
    const [token, label] = each, isAhead = token === ahead && !guide;
    const words = make("span", label, isAhead && make("small", " (next in this run)"));
    return button([make("kbd", String(choices.indexOf(each) + 1)), words], ({ currentTarget }) => {
      currentTarget.focus({ preventScroll: true }); // Safari does not focus a button that is tapped
      go({ link, take: [token] });
    }, `choice ${isAhead ? "ahead" : ""}`);
  };
  fill($("choices"), !choices.length && make("p", "Nothing more can happen within the limits of this scope."),
    grouped(choices, ([, , group]) => group).map(([group, some]) =>
      make(`div ${group === "Faults" ? "faults" : ""}`, make("h3", group), some.map(choice))));
  fill($("count"), choices.length && `(${choices.length})`);
  // A list that is too long for a phone starts where the next step of the lesson or run is visible.
  const due = $("choices").querySelectorAll("button")[choices.findIndex(([token]) => token === ahead)];
  $("choices").scrollTop = due ? due.offsetTop + due.offsetHeight + 8 - $("choices").clientHeight : 0;
  if ($("rules").dataset.of !== String(switches)) {
    $("rules").dataset.of = String(switches);
    fill($("rules"), new Option("No comparison", ""), grouped(switches, ([group]) => group).map(([label, some]) =>
      Object.assign(make("optgroup", some.map(([, name, words]) => new Option(words, name))), { label })));
  }
  if ($("rules").value !== beside) $("rules").value = beside;
}

function search(seconds) {
  fill($("found"), make("p", `Searching, for up to ${seconds} seconds…`));
  go({ search: seconds });
}

function showFound(found) {
  fill($("found"), found && [
    make("p", found.words),
    found.way.length && [make("ol", found.labels.map((each) => make("li", each))),
      button("Take this way", () => go({ take: found.way }))],
    found.longer && button(`Search for ${found.longer} seconds`, () => search(found.longer)),
  ]);
}

$("back").onclick = back;
$("forward").onclick = forward;
$("draw").onclick = () => go({ draw: true });
$("search").onclick = () => search(SECONDS);
$("rules").onchange = () => go({ beside: $("rules").value });
$("copy").onclick = async () => {
  try {
    await navigator.clipboard.writeText(location.href);
    fill($("done"), "The link to this state is copied.");
  } catch {
    fill($("done"), "Copy the address of this page: it is the link to this state.");
  }
};
$("save").onclick = () => ask(() => ({ save: true }), ({ saved, saved_remark, at, labels }) => {
  const address = URL.createObjectURL(new Blob([saved], { type: "application/toml" }));
  Object.assign(link("", address), { download: "explored.toml" }).click();
  const cut = at < labels.length - 1 && `The case ends here, at step ${at} of ${labels.length - 1}. `;
  fill($("done"), cut, prose(`\`malachi-model judge explored.toml\` replays it. ${saved_remark}`));
});
$("file").onchange = () => {
  const [file] = $("file").files, reader = new FileReader();
  reader.onload = () => go({ file: reader.result.split(",")[1] ?? "", name: file.name });
  if (file?.size > MOST_BYTES) notify([`${file.name} is longer than 4 MiB: open it with \`malachi-model explore\`.`]);
  else if (file) reader.readAsDataURL(file);
  $("file").value = "";
};
addEventListener("keydown", (event) => {
  const { key, target, altKey, ctrlKey, metaKey } = event;
  if (altKey || ctrlKey || metaKey || target.closest?.("#home input, select, dialog")) return;
  if (shown?.film) return filmKey(event);
  if (key === "ArrowLeft") back();
  if (key === "ArrowRight") forward();
  if (/^[0-9]$/.test(key)) ask(() => typeDigit(key));
});
// A step moves other buttons under the pointer, which the rest of a double click must not press.
addEventListener("click", (event) => {
  const pressed = event.target.closest?.("button");
  if (event.detail < 2) clicked = pressed;
  else if (clicked && pressed !== clicked) {
    event.stopPropagation();
    event.preventDefault();
  }
}, { capture: true });
addEventListener("hashchange", openAddress);
if (engine.site) Object.assign($("site"), { href: `${engine.site}index.html`, hidden: false });
connectFilm();
connectPreview();
openAddress();
