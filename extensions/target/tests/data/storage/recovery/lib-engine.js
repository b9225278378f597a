// Shared: the durable fields in memory, and the loop that commits each step before it answers.
"use strict";

const fs = require("node:fs");
const path = require("node:path");
const rules = require("../blind/lib-rules.js");
const { Corruption } = require("./lib-files.js");

const { encode, decode, same, keyOf, rangeKeyOf } = rules;

/** A design adds `recover()`, `persist(changes)` and `liveFiles()`. */
class Engine {
  disk = null;
  copies = new Map();
  expired = new Map();
  changes = [];
  generation = 0n;

  constructor(root) {
    this.root = root;
  }

  file(name) {
    return path.join(this.root, name);
  }

  readRequired(name) {
    if (!fs.existsSync(this.file(name))) throw new Corruption(`${name} is missing`);
    return fs.readFileSync(this.file(name));
  }

  deleteObsoleteFiles() {
    for (const name of fs.readdirSync(this.root)) {
      if (!this.liveFiles().includes(name)) fs.unlinkSync(this.file(name));
    }
  }

  hasExpired({ range_id, seq }) {
    return seq < (this.expired.get(rangeKeyOf(range_id)) ?? 0n);
  }

  saveDisk(disk) {
    this.stage({ kind: "disk", disk });
  }

  saveExpired(id) {
    this.stage({ kind: "expire", id });
  }

  /** A copy either grows or loses all its records, so a change carries only the new ones. */
  saveCopy(copy) {
    const old = this.copies.get(keyOf(copy.id));
    if (same(old, copy)) return;
    const { span, ...fields } = copy;
    const kept = Math.min(old?.span.records.length ?? 0, span.records.length);
    this.stage({
      kind: "copy",
      fields,
      start: span.start,
      kept: BigInt(kept),
      records: span.records.slice(kept),
      requests: span.requests.slice(kept),
    });
  }

  stage(change) {
    this.apply(change);
    this.changes.push(change);
  }

  apply(change) {
    if (change.kind === "disk") this.disk = change.disk;
    else if (change.kind === "expire") this.applyExpiry(change.id);
    else this.applyCopy(change);
  }

  applyExpiry({ range_id, seq }) {
    this.expired.set(rangeKeyOf(range_id), seq + 1n);
    for (const [key, copy] of this.copies) {
      if (this.hasExpired(copy.id)) this.copies.delete(key);
    }
  }

  applyCopy({ fields, start, kept, records, requests }) {
    const old = this.copies.get(keyOf(fields.id))?.span ?? { records: [], requests: [] };
    const span = {
      start,
      records: old.records.slice(0, Number(kept)).concat(records),
      requests: old.requests.slice(0, Number(kept)).concat(requests),
    };
    this.copies.set(keyOf(fields.id), { ...fields, span });
  }

  commit() {
    if (this.changes.length > 0) this.persist(this.changes.splice(0));
  }
}

/** Run a store on a design. A `Corruption` ends the process, which is its refusal to run. */
async function serve(Design) {
  const [input, output] = rules.connect();
  let store = null;
  for await (const line of rules.linesOf(input)) {
    const { src, dest, body } = decode(line);
    const done = { type: "Done", in_reply_to: body.msg_id, sends: [], revision: rules.REVISION };
    if (body.type === "Init") {
      store = new rules.Store(dest, body.settings, new Design(body.folder));
      store.folder.recover();
      done.token = process.env.MALACHI_CONFORM_TOKEN;
    } else {
      done.sends = store.step(src, body);
      store.folder.commit();
    }
    output.write(`${encode({ src: dest, dest: "harness", body: done })}\n`);
  }
}

module.exports = { Engine, serve };
