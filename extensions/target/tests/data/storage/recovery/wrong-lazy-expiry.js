// Mistake (write path): an expiry has no reply, so it is left to the sync of the next write.
// Harm: a `Remove` expires a segment; an `Inventory` shows that its copy is gone; the power fails
// before another write. The copy is back, and the `expired` number has fallen.
"use strict";

const { serve } = require("./lib-engine.js");
const { Journal } = require("./lib-journal.js");

class LazyExpiry extends Journal {
  log(changes) {
    if (changes.every(({ kind }) => kind === "expire")) this.appendFrame(changes);
    else super.log(changes);
  }
}

serve(LazyExpiry);
