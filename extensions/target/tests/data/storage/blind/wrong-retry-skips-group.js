// Labelled by a language model as wrong.
// Group commit, in which a repeated Replicate or Fence that changes nothing is answered at once, although
// the original still waits in the buffer. A crash before the commit loses what that answer promised.
"use strict";
const { run } = require("./lib-base.js");
const { Log } = require("./lib-log.js");

run(Log, {
  group: 16,
  mayOvertake: ({ type }, hasChanged) => !hasChanged && (type === "Replicate" || type === "Fence"),
});
