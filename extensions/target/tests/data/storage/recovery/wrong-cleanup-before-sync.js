// Mistake (recovery): it deletes obsolete files before it syncs the directory that it found.
// Harm: a compaction is killed between the rename of the index and its sync; the restart deletes
// the old heap; a power loss keeps the deletion but not the rename. The store cannot start again.
"use strict";

const files = require("./lib-files.js");
const { serve } = require("./lib-engine.js");
const { Heap } = require("./lib-heap.js");

class CleanupBeforeSync extends Heap {
  recover() {
    this.load();
    this.deleteObsoleteFiles();
    files.sync(this.root); // One sync covers what we found and what we deleted.
  }
}

serve(CleanupBeforeSync);
