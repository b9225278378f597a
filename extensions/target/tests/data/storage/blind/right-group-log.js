// Labelled by a language model as correct.
// One checksummed log with checkpoints, and group commit with pending answers. Damage gives an empty disk,
// except the two kinds that look like a torn write, which the chapter allows a log to miss.
"use strict";
const { run } = require("./lib-base.js");
const { Log } = require("./lib-log.js");

run(Log, { group: 16 });
