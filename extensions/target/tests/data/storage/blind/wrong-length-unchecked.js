// Labelled by a language model as wrong.
// A frame's checksum does not cover its length. A flipped bit in an old frame's length points beyond the
// end of the log, so all later frames pass for one torn write, and the shortened copies count as intact.
"use strict";
const { run, digest, sealed } = require("./lib-base.js");
const { Log } = require("./lib-log.js");

run(class extends Log {
  frame(payload) {
    const length = Buffer.alloc(4);
    length.writeUInt32BE(payload.length);
    return Buffer.concat([length, sealed(payload)]);
  }
  unframe(rest) {
    if (rest.length < 12) return { size: 12 };
    const size = 12 + rest.readUInt32BE(0);
    const payload = rest.subarray(12, size);
    return size <= rest.length && digest(payload).equals(rest.subarray(4, 12)) ? { size, payload } : { size };
  }
});
