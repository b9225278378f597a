// Labelled by a language model as wrong.
// Copy-on-write pages, but a commit may reuse the record pages that it frees itself. A crash before the new
// superblock leaves the old one pointing at overwritten pages, so confirmed records are lost as "damaged".
"use strict";
const { run } = require("./lib-base.js");
const { Pages } = require("./lib-pages.js");

run(class extends Pages {
  pinned(kept) {
    return [this.catalog, ...kept.values()];
  }
});
