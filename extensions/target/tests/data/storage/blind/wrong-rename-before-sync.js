// Labelled by a language model as wrong.
// Renames the new manifest into place and syncs it only then (the empty files of ext4). A power loss in
// between can leave the name without its content, and the store discards everything.
"use strict";
const fs = require("node:fs");
const { run, sync } = require("./lib-base.js");
const { Segments } = require("./lib-segments.js");

run(class extends Segments {
  replace(name, bytes) {
    fs.writeFileSync(this.at("draft"), bytes);
    fs.renameSync(this.at("draft"), this.at(name));
    sync(this.at(name));
    sync(this.root);
  }
});
