// Shared: a snapshot that is replaced by rename, and a log of what has changed since. One frame is one commit.
"use strict";
const fs = require("node:fs");
const { keyOf } = require("./lib-rules.js");
const { Base, Damaged, digest, bytesOf, valueOf, sealed, unsealed, sync, writeSynced } = require("./lib-base.js");

const FRAMES_PER_LOG = 8;
const isZeros = (bytes) => bytes.every((byte) => byte === 0);

class Log extends Base {
  logName(generation = this.generation) {
    return `log.${generation}`;
  }

  open() {
    this.generation = 0n;
    this.frames = 0;
    this.syncFound();
    const snapshot = this.read("snapshot");
    if (snapshot === null) return this.erase("snapshot");
    let log, end;
    try {
      const { generation, disk, expired, copies } = valueOf(unsealed(snapshot));
      Object.assign(this, { generation, disk, expired: new Map(expired) });
      for (const copy of copies) this.copies.set(keyOf(copy.id), copy);
      log = this.readLog();
      end = this.replay(log);
    } catch (error) {
      if (!(error instanceof Damaged)) throw error;
      return this.erase("snapshot");
    }
    this.sweep(["snapshot", this.logName()]);
    this.resume(end, log.length);
  }

  syncFound() {
    for (const name of fs.readdirSync(this.root)) sync(this.at(name));
    sync(this.root);
  }

  /** A log exists before the snapshot that names it. */
  readLog() {
    const log = this.read(this.logName());
    if (log === null) throw new Damaged("the log is missing");
    return log;
  }

  /** Begin a new log, so that nothing follows a torn frame, and no old frame can later pass for one. */
  resume(_end, length) {
    if (length > 0) this.checkpoint();
  }

  /** A header has 20 bytes: its own checksum, the payload's length, and the payload's checksum. */
  frame(payload) {
    const length = Buffer.alloc(4);
    length.writeUInt32BE(payload.length);
    return Buffer.concat([sealed(Buffer.concat([length, digest(payload)])), payload]);
  }

  /** The first frame of `rest`: how far it is known to reach, and its payload if that is good. */
  unframe(rest) {
    if (rest.length < 20 || !digest(rest.subarray(8, 20)).equals(rest.subarray(0, 8))) return { size: 20 };
    const size = 20 + rest.readUInt32BE(8);
    const payload = rest.subarray(20, size);
    return size <= rest.length && digest(payload).equals(rest.subarray(12, 20)) ? { size, payload } : { size };
  }

  replay(log) {
    let end = 0;
    while (end < log.length) {
      const { size, payload } = this.unframe(log.subarray(end));
      if (!payload) {
        if (isZeros(log.subarray(end + size))) break;
        throw new Damaged("a bad frame is not the last");
      }
      for (const delta of valueOf(payload)) this.apply(delta);
      end += size;
      this.frames += 1;
    }
    return end;
  }

  apply({ from, ...copy }) {
    const key = keyOf(copy.id);
    if (from > 0n) {
      const old = this.copies.get(key)?.span;
      if (old?.records.length !== Number(from)) throw new Damaged("a frame does not continue its copy");
      copy.span.records = old.records.concat(copy.span.records);
      copy.span.requests = old.requests.concat(copy.span.requests);
    }
    this.copies.set(key, copy);
  }

  /** A copy either grows, or loses all its records. */
  deltaOf({ old, copy }) {
    const { start, records, requests } = copy.span;
    const from = Math.min(old?.span.records.length ?? 0, records.length);
    return { ...copy, from, span: { start, records: records.slice(from), requests: requests.slice(from) } };
  }

  /** The disk's id and the expired numbers live only in the snapshot. */
  persist(changes) {
    if (this.frames >= FRAMES_PER_LOG || changes.some(({ copy }) => !copy)) return this.checkpoint();
    writeSynced(this.at(this.logName()), "a", this.frame(bytesOf(changes.map((change) => this.deltaOf(change)))));
    this.frames += 1;
  }

  copiesToKeep() {
    return [...this.copies.values()];
  }

  writeSnapshot() {
    this.generation += 1n;
    this.frames = 0;
    const { generation, disk } = this;
    this.replace("snapshot", sealed(bytesOf({ generation, disk, expired: [...this.expired], copies: this.copiesToKeep() })));
  }

  checkpoint() {
    const old = this.logName();
    writeSynced(this.at(this.logName(this.generation + 1n)), "w", Buffer.alloc(0));
    sync(this.root);
    this.writeSnapshot();
    fs.rmSync(this.at(old), { force: true });
  }
}

module.exports = { Log };
