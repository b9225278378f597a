// Labelled by a language model as correct.
// An append-only file for each copy; a renamed manifest with their lengths and hashes commits each step.
// A bad or short file marks its copy as damaged, and a bad manifest gives an empty disk.
"use strict";
const { run } = require("./lib-base.js");
const { Segments } = require("./lib-segments.js");

run(Segments);
