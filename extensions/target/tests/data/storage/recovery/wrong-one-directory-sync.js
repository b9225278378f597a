// Mistake (compaction): one sync of the directory serves for the new heap and the new index.
// Harm: the power fails in a compaction, just before that sync. The new index survives, but the
// name of its heap does not. The store cannot start again.
"use strict";

const { serve } = require("./lib-engine.js");
const { Heap } = require("./lib-heap.js");

class OneDirectorySync extends Heap {
  compact() {
    this.writeNextHeap();
    this.publishIndex(); // This syncs the directory.
    this.deleteObsoleteFiles();
  }
}

serve(OneDirectorySync);
