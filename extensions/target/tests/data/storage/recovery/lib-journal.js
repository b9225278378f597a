// Shared: a snapshot, and a journal with one frame for each later step.
"use strict";

const fs = require("node:fs");
const { encode, decode, keyOf } = require("../blind/lib-rules.js");
const { Engine } = require("./lib-engine.js");
const files = require("./lib-files.js");

const FRAMES_PER_JOURNAL = 20;
const LENGTH_DIGITS = 8;
const HEADER_BYTES = files.SUM_BYTES + LENGTH_DIGITS;

/** The text of a frame, which is null if the frame is bad, and its end as far as that is known. */
function readFrame(bytes, start) {
  const bodyStart = start + HEADER_BYTES;
  const length = files.verify(bytes.subarray(start, bodyStart));
  if (length === null) return { text: null, end: bodyStart };
  const end = bodyStart + parseInt(length, 16);
  return { text: files.verify(bytes.subarray(bodyStart, end)), end };
}

class Journal extends Engine {
  frames = 0;

  get journalName() {
    return `journal-${this.generation}`;
  }

  get journal() {
    return this.file(this.journalName);
  }

  liveFiles() {
    return ["snapshot", this.journalName];
  }

  recover() {
    files.sync(this.root); // A killed process may have left a rename that is not synced.
    if (fs.existsSync(this.file("snapshot"))) {
      const snapshot = files.readValue(this.file("snapshot"));
      this.generation = snapshot.generation;
      this.disk = snapshot.disk;
      this.expired = new Map(snapshot.expired);
      this.copies = new Map(snapshot.copies.map((copy) => [keyOf(copy.id), copy]));
      this.replay();
      files.sync(this.journal);
    }
    this.deleteObsoleteFiles();
  }

  replay() {
    const bytes = this.readRequired(this.journalName);
    let position = 0;
    while (position < bytes.length) {
      const { text, end } = readFrame(bytes, position);
      if (text === null) {
        const isTorn = bytes.subarray(end).every((byte) => byte === 0);
        if (!isTorn) throw new files.Corruption(`bad frame at byte ${position}`);
        this.dropTornTail(bytes.subarray(0, position));
        return;
      }
      for (const change of decode(text)) this.apply(change);
      this.frames += 1;
      position = end;
    }
  }

  dropTornTail(goodBytes) {
    fs.truncateSync(this.journal, goodBytes.length);
  }

  persist(changes) {
    if (this.generation === 0n) {
      this.compact(); // The first snapshot formats the disk.
      return;
    }
    this.log(changes);
    if (this.frames >= FRAMES_PER_JOURNAL) this.compact();
  }

  log(changes) {
    this.appendFrame(changes);
    files.sync(this.journal);
  }

  appendFrame(changes) {
    const body = files.protect(encode(changes));
    const header = files.protect(body.length.toString(16).padStart(LENGTH_DIGITS, "0"));
    fs.appendFileSync(this.journal, Buffer.concat([header, body]));
    this.frames += 1;
  }

  snapshot() {
    const { generation, disk } = this;
    return { generation, disk, expired: [...this.expired], copies: [...this.copies.values()] };
  }

  compact() {
    this.generation += 1n;
    this.frames = 0;
    files.writeSynced(this.journal, "");
    files.sync(this.root); // The journal has to exist before a snapshot names it.
    files.replaceValue(this.file("snapshot"), this.snapshot());
    files.sync(this.root);
    this.deleteObsoleteFiles();
  }
}

module.exports = { Journal };
