// Labelled by a language model as wrong.
// Recovery stops at a torn last frame, but does not cut it off, and appends behind it. At the next
// start the frames that were confirmed since then are unreadable, or the log counts as damaged.
"use strict";
const { run } = require("./lib-base.js");
const { Log } = require("./lib-log.js");

run(class extends Log {
  resume() {} // Go on with the log as it is.
});
