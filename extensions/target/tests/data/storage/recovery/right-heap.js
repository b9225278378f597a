// Correct: a heap of records and a replaced index, compacted every 16 appends. Damage to the heap
// marks the affected copies as damaged. At damage to the index, it exits.
"use strict";

const { serve } = require("./lib-engine.js");
const { Heap } = require("./lib-heap.js");

serve(Heap);
