// Labelled by a language model as wrong.
// Records have checksums, but the manifest only has to parse. A flipped bit in it silently changes
// a segment's id, a start, a move, an expired number or the disk's id.
"use strict";
const { run, Damaged, bytesOf, valueOf } = require("./lib-base.js");
const { Segments } = require("./lib-segments.js");

run(class extends Segments {
  packManifest(manifest) {
    return bytesOf(manifest);
  }
  unpackManifest(bytes) {
    try {
      return valueOf(bytes);
    } catch {
      throw new Damaged("the manifest does not parse");
    }
  }
});
