// The moving cluster of the first page. It plays a run of the machine in a loop.
"use strict";

const PREVIEW = "machine-example";
const PREVIEW_STAY = 2500; // how long a step is shown, in ms
const reel = []; // the screen after each step
let reelPlace = 0;
let previewing = null; // the timer of the next step, unless the preview is paused

async function loadReel() {
  while (reel.length < (reel[0]?.labels.length ?? 1)) {
    const { screen, error } = JSON.parse(await engine.ask(JSON.stringify({ link: PREVIEW, at: reel.length })));
    if (error) throw new Error(error);
    reel.push(screen);
  }
  // All pictures lie on top of each other, so that the page keeps its height while they change.
  fill($("preview-pictures"), reel.map(({ sides }) => make("div picture", sides[0].picture.map(box))));
  fill($("preview-steps"), reel.map(({ at, labels, meaning }) =>
    make("li", button([make("b", labels[at]), make("small", meaning)], () => showPreview(at, false)))));
}

function stopPreview() {
  clearTimeout(previewing);
  previewing = null;
  fill($("preview-play"), "Play").classList.remove("on");
}

function closePreview() {
  stopPreview();
  for (const part of ["preview-pictures", "preview-steps"]) fill($(part));
}

// Shows the step at `place`, and then goes on from there if `isMoving`.
function showPreview(place, isMoving) {
  stopPreview();
  reelPlace = place;
  [...$("preview-pictures").children].forEach((each, at) => each.classList.toggle("current", at === place));
  $("preview-steps").querySelectorAll("button").forEach((each, at) => { each.ariaCurrent = at === place ? "step" : null; });
  if (!isMoving) return;
  fill($("preview-play"), "Pause").classList.add("on");
  previewing = setTimeout(() => showPreview((place + 1) % reel.length, true), PREVIEW_STAY);
}

async function startPreview() {
  try {
    await loadReel();
    showPreview(1, !prefersStillness());
  } catch (error) {
    $("preview").hidden = true;
    notify([`The example cannot be shown: ${error.message}`]);
  }
}

function connectPreview() {
  $("preview-play").onclick = () => showPreview(reelPlace, !previewing);
}
