// The moving cluster of the first page. It plays a lesson's run in a loop, on the stage of stage.js.
"use strict";

const PREVIEW = "target-lesson-2";
const reel = []; // the screens that have been played, so that a second round asks the model nothing
let reelPlace = 0;
let previewing = null; // stands for the present run of `playPreview`, so that an earlier one ends

const isLastFrame = ({ film }) => film.frame === film.frames.length - 1;

// The engine takes one request at a time, so the preview waits in the same queue as the user.
async function previewScreen(place) {
  if (reel[place]) return reel[place];
  const request = place ? { link: reel[place - 1].link, go_on: true } : { link: PREVIEW };
  const asked = queue.then(() => engine.ask(JSON.stringify(request)));
  queue = asked.then(() => {}, () => {});
  const { screen, error } = JSON.parse(await asked);
  if (error) throw new Error(error);
  reel[place] = screen;
  return screen;
}

function drawPreview(place, milliseconds) {
  const screen = reel[place], { frame, frames } = screen.film;
  reelPlace = place;
  if (!$("preview").contains($("stage"))) fill($("preview-stage"), $("stage"));
  fill($("preview-step"), arrowed(frames[frame][0]));
  drawStage(screen);
  drawFlights(milliseconds);
}

function setPreviewing(run) {
  previewing = run;
  fill($("preview-play"), run ? "Pause" : "Play").classList.toggle("on", Boolean(run));
}

const stopPreview = () => setPreviewing(null);

// Shows the frame at `place`, and then goes on from there if `isMoving`.
async function playPreview(place, isMoving) {
  const run = {}, travel = () => (prefersStillness() ? 0 : TRAVEL);
  setPreviewing(run);
  try {
    for (let next = place; ; next = isLastFrame(reel[next]) ? 0 : next + 1) {
      const { film } = await previewScreen(next);
      if (previewing === run && next > reelPlace) await land(film.arrived, film.is_lost, travel());
      if (previewing !== run) return;
      drawPreview(next, next === place ? 0 : travel());
      if (!isMoving) return stopPreview();
      await wait(isLastFrame(reel[next]) ? 4 * REST : REST);
    }
  } catch (error) {
    stopPreview();
    fill($("preview-step"), prose(`The cluster cannot be shown: ${error.message}`));
  }
}

function startPreview() {
  reelPlace = 0;
  playPreview(0, !prefersStillness());
}

function connectPreview() {
  $("preview-play").onclick = () => {
    if (!previewing) return playPreview(reelPlace, true);
    stopPreview();
    if (reel[reelPlace]) drawPreview(reelPlace, 0); // a message may be half-way to its receiver
  };
}
