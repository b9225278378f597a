// Mistake (file format): the checksum of an extent covers its records, but not their request ids.
// Harm: confirm several batches; a bit flips in the request id of an early one; restart. The copy
// counts as intact, and the store serves the altered id.
"use strict";

const { serve } = require("./lib-engine.js");
const { Heap } = require("./lib-heap.js");

class PayloadChecksum extends Heap {
  sumOf(bytes) {
    return super.sumOf(bytes.subarray(bytes.indexOf("\n") + 1));
  }
}

serve(PayloadChecksum);
