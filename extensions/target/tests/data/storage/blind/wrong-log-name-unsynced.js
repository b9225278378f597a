// Labelled by a language model as wrong.
// The first append after a checkpoint creates the new log, and syncs the file but not its directory.
// A power loss can drop that log with all that was confirmed since the checkpoint.
"use strict";
const fs = require("node:fs");
const { run } = require("./lib-base.js");
const { Log } = require("./lib-log.js");

run(class extends Log {
  checkpoint() {
    const old = this.logName();
    this.writeSnapshot();
    fs.rmSync(this.at(old), { force: true });
  }
  readLog() {
    return this.read(this.logName()) ?? Buffer.alloc(0);
  }
});
