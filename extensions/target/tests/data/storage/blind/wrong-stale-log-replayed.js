// Labelled by a language model as wrong.
// A checkpoint installs the snapshot and then empties the one log, whose frames have no generation. After a
// crash in between, old frames are replayed over the snapshot: copies go back, or the disk counts as damaged.
"use strict";
const fs = require("node:fs");
const { run, sync, writeSynced } = require("./lib-base.js");
const { Log } = require("./lib-log.js");

run(class extends Log {
  logName() {
    return "log";
  }
  checkpoint() {
    if (!fs.existsSync(this.at("log"))) {
      writeSynced(this.at("log"), "w", Buffer.alloc(0));
      sync(this.root);
    }
    this.writeSnapshot();
    writeSynced(this.at("log"), "w", Buffer.alloc(0));
  }
});
