// Labelled by a language model as correct.
// One file of copy-on-write pages, committed by overwriting twin superblocks in place. A bad superblock
// is repaired, a bad extent marks its copy as damaged, and with a bad catalog the store exits.
"use strict";
const { run } = require("./lib-base.js");
const { Pages } = require("./lib-pages.js");

run(Pages);
