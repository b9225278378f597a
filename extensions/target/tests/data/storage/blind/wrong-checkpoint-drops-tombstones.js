// Labelled by a language model as wrong.
// A checkpoint leaves out removed copies as garbage (Cassandra's resurrected rows). After a checkpoint and a
// crash, the store has forgotten the tombstone and the fence, and confirms a late batch on a new, open copy.
"use strict";
const { run } = require("./lib-base.js");
const { Log } = require("./lib-log.js");

run(class extends Log {
  copiesToKeep() {
    return super.copiesToKeep().filter(({ status }) => status !== "removed");
  }
});
