// Mistake (write path): to keep frames small, each record gets its own, with no commit marker.
// Harm: a kill or a power loss comes between two frames of one batch. After the restart, the
// store presents half of the batch as an intact copy.
"use strict";

const { serve } = require("./lib-engine.js");
const { Journal } = require("./lib-journal.js");

class FramePerRecord extends Journal {
  appendFrame(changes) {
    const [change] = changes;
    if (changes.length > 1 || change.kind !== "copy" || change.records.length < 2) {
      super.appendFrame(changes);
      return;
    }
    for (const [index, record] of change.records.entries()) {
      const kept = change.kept + BigInt(index);
      const requests = [change.requests[index]];
      super.appendFrame([{ ...change, kept, records: [record], requests }]);
    }
  }
}

serve(FramePerRecord);
