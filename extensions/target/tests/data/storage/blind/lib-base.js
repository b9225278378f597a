// Shared: the durable fields in memory, file helpers, and the main loop.
"use strict";
const crypto = require("node:crypto");
const fs = require("node:fs");
const path = require("node:path");
const { REVISION, Store, connect, linesOf, encode, decode, same, keyOf, rangeKeyOf } = require("./lib-rules.js");

class Damaged extends Error {}

const digest = (bytes) => crypto.createHash("sha256").update(bytes).digest().subarray(0, 8);
const hex = (bytes) => digest(bytes).toString("hex");
const bytesOf = (value) => Buffer.from(encode(value));
const valueOf = (bytes) => decode(bytes.toString("utf8"));
const sealed = (bytes) => Buffer.concat([digest(bytes), bytes]);

function unsealed(bytes) {
  if (!digest(bytes.subarray(8)).equals(bytes.subarray(0, 8))) throw new Damaged("wrong checksum");
  return bytes.subarray(8);
}

function withFile(file, flags, use) {
  const fd = fs.openSync(file, flags);
  try {
    return use(fd);
  } finally {
    fs.closeSync(fd);
  }
}

function writeAt(fd, bytes, position) {
  for (let done = 0; done < bytes.length; ) {
    done += fs.writeSync(fd, bytes, done, bytes.length - done, position + done);
  }
}

const sync = (file) => withFile(file, "r", fs.fsyncSync);

function writeSynced(file, flags, bytes) {
  withFile(file, flags, (fd) => {
    fs.writeFileSync(fd, bytes);
    fs.fdatasyncSync(fd);
  });
}

function truncateSynced(file, length) {
  withFile(file, "r+", (fd) => {
    fs.ftruncateSync(fd, length);
    fs.fsyncSync(fd);
  });
}

/** The rules change this in memory. A subclass has `open()`, and `persist(changes)`, which is atomic. */
class Base {
  constructor(root) {
    this.root = root;
    this.forget();
  }
  forget() {
    this.disk = null;
    this.copies = new Map();
    this.expired = new Map();
    this.changes = [];
  }
  hasExpired({ range_id, seq }) {
    return seq < (this.expired.get(rangeKeyOf(range_id)) ?? 0n);
  }
  saveDisk(disk) {
    this.disk = disk;
    this.changes.push({});
  }
  saveCopy(copy) {
    const key = keyOf(copy.id);
    const old = this.copies.get(key);
    if (same(copy, old)) return;
    this.copies.set(key, copy);
    this.changes.push({ key, old, copy });
  }
  saveExpired({ range_id, seq }) {
    this.expired.set(rangeKeyOf(range_id), seq + 1n);
    for (const [key, { id }] of this.copies) if (this.hasExpired(id)) this.copies.delete(key);
    this.changes.push({});
  }
  commit() {
    if (this.changes.length > 0) this.persist(this.changes.splice(0));
  }

  at(name) {
    return path.join(this.root, name);
  }
  read(name) {
    try {
      return fs.readFileSync(this.at(name));
    } catch (error) {
      if (error.code === "ENOENT") return null;
      throw error;
    }
  }
  replace(name, bytes) {
    writeSynced(this.at("draft"), "w", bytes);
    fs.renameSync(this.at("draft"), this.at(name));
    sync(this.root);
  }
  /** Delete all other files. */
  sweep(keep) {
    const others = fs.readdirSync(this.root).filter((name) => !keep.includes(name));
    for (const name of others) fs.unlinkSync(this.at(name));
    if (others.length > 0) sync(this.root);
  }
  /** Become an empty disk. The file that has the disk's id goes first. */
  erase(first) {
    this.forget();
    if (fs.existsSync(this.at(first))) {
      fs.unlinkSync(this.at(first));
      sync(this.root);
    }
    this.sweep([]);
  }
}

/** With `group`, messages wait for one commit: at a Flush, or when `group` of them are held. */
async function run(Storage, { group = 0, mayOvertake = () => false } = {}) {
  const [input, output] = connect();
  let folder, store, held;
  for await (const line of linesOf(input)) {
    const { src, dest, body } = decode(line);
    let sends = [];
    if (body.type === "Init") {
      folder = new Storage(body.folder);
      folder.open();
      store = new Store(dest, body.settings, folder);
      held = [];
    } else {
      const before = folder.changes.length;
      const messages = store.step(src, body);
      if (mayOvertake(body, folder.changes.length > before)) sends = messages;
      else held.push(...messages);
      const isDue = body.type === "Flush" || body.type === "Damage" || held.length >= group;
      if (isDue || held.length === 0 || folder.changes.length === 0) {
        folder.commit();
        sends = held.splice(0).concat(sends);
      }
    }
    const done = { type: "Done", in_reply_to: body.msg_id, sends, revision: REVISION };
    if (held.length > 0) done.pending = true;
    if (body.type === "Init") done.token = process.env.MALACHI_CONFORM_TOKEN;
    output.write(`${encode({ src: dest, dest: "harness", body: done })}\n`);
  }
}

module.exports = { Base, Damaged, run, digest, hex, bytesOf, valueOf, sealed, unsealed, withFile, writeAt, sync, writeSynced, truncateSynced };
