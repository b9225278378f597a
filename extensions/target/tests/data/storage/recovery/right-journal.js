// Correct: a snapshot and a journal, compacted every 20 steps. It exits at damage, except for the
// two kinds that look like a torn write, which the specification lets it overlook.
"use strict";

const { serve } = require("./lib-engine.js");
const { Journal } = require("./lib-journal.js");

serve(Journal);
