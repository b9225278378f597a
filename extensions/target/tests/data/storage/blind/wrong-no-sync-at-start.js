// Labelled by a language model as wrong.
// Trusts what it finds at its start without syncing it. After a kill between a write and its sync, it
// vouches for a fence or for records that are only in the page cache, and a later power loss takes them.
"use strict";
const { run, truncateSynced } = require("./lib-base.js");
const { Log } = require("./lib-log.js");

run(class extends Log {
  syncFound() {}
  resume(end, length) {
    if (end < length) truncateSynced(this.at(this.logName()), end);
  }
});
