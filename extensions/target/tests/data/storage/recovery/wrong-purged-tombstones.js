// Mistake (compaction): a snapshot leaves out removed copies, as no older file can revive them.
// Harm: remove a copy; write until a compaction; kill and restart. A `Fence` for that segment now
// gets `Fenced` with an empty copy, from a store that has confirmed records of it.
"use strict";

const { serve } = require("./lib-engine.js");
const { Journal } = require("./lib-journal.js");

class PurgedTombstones extends Journal {
  snapshot() {
    const snapshot = super.snapshot();
    return { ...snapshot, copies: snapshot.copies.filter(({ status }) => status !== "removed") };
  }
}

serve(PurgedTombstones);
