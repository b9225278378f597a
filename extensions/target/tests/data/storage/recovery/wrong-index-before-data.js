// Mistake (write path): it syncs the heap before it replies, but after it commits the index.
// Harm: confirm a batch; the power fails between the two syncs of the next one. The index names
// lost bytes, so a mere crash makes the copy damaged and takes the confirmed batch away.
"use strict";

const files = require("./lib-files.js");
const { serve } = require("./lib-engine.js");
const { Heap } = require("./lib-heap.js");

class IndexBeforeData extends Heap {
  publishRecords() {
    this.publishIndex();
    files.sync(this.heap);
  }
}

serve(IndexBeforeData);
