// Mistake (recovery): it drops a torn tail by writing the good frames back over the journal.
// Harm: confirm batches; a power loss tears the next frame; the restart is killed after it has
// emptied the journal and before it has written it. The confirmed batches are silently gone.
"use strict";

const files = require("./lib-files.js");
const { serve } = require("./lib-engine.js");
const { Journal } = require("./lib-journal.js");

class RepairInPlace extends Journal {
  dropTornTail(goodBytes) {
    files.writeSynced(this.journal, goodBytes);
  }
}

serve(RepairInPlace);
