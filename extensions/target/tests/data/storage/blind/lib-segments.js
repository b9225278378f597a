// Shared: an append-only file for each copy's records, and a manifest whose rename commits a step.
// The manifest has each file's length and running hash, so bytes beyond that length mean nothing.
"use strict";
const fs = require("node:fs");
const { keyOf, emptyCopy } = require("./lib-rules.js");
const { Base, Damaged, hex, bytesOf, valueOf, sealed, unsealed, sync, writeSynced, truncateSynced } = require("./lib-base.js");

const NO_FILE = { name: null, length: 0, hash: "", count: 0 };
const chained = (hash, line) => hex(Buffer.concat([Buffer.from(hash), line]));

class Segments extends Base {
  packManifest(manifest) {
    return sealed(bytesOf(manifest));
  }
  unpackManifest(bytes) {
    return valueOf(unsealed(bytes));
  }

  open() {
    this.files = new Map();
    this.next = 0n;
    sync(this.root); // All that a manifest names was synced before its rename.
    const bytes = this.read("manifest");
    if (bytes === null) return this.erase("manifest");
    let manifest;
    try {
      manifest = this.unpackManifest(bytes);
    } catch (error) {
      if (!(error instanceof Damaged)) throw error;
      return this.erase("manifest");
    }
    Object.assign(this, { disk: manifest.disk, next: manifest.next, expired: new Map(manifest.expired) });
    for (const entry of manifest.copies) this.loadCopy(entry);
    this.commit(); // The marks of damaged copies.
    this.sweep(["manifest", ...[...this.files.values()].map(({ name }) => name)]);
  }

  loadCopy({ id, start, status, size, move, file }) {
    const copy = { ...emptyCopy(id, start, status), size, move };
    this.copies.set(keyOf(id), copy);
    if (file === null) return;
    const length = Number(file.length);
    const whole = this.read(file.name) ?? Buffer.alloc(0);
    const bytes = whole.subarray(0, length);
    const lines = [];
    for (let from = 0; from < bytes.length; ) {
      const to = bytes.indexOf(10, from) + 1 || bytes.length;
      lines.push(bytes.subarray(from, to));
      from = to;
    }
    if (bytes.length !== length || lines.reduce(chained, "") !== file.hash) {
      return this.saveCopy({ ...emptyCopy(id, start, "damaged"), move });
    }
    const parts = lines.map(valueOf);
    copy.span.records = parts.flatMap((part) => part.records);
    copy.span.requests = parts.flatMap((part) => part.requests);
    if (whole.length > length) truncateSynced(this.at(file.name), length);
    this.files.set(keyOf(id), { name: file.name, length, hash: file.hash, count: copy.span.records.length });
  }

  /** Called after each step, in which a copy either grows or loses all its records. */
  persist() {
    const unused = [];
    for (const [key, { name }] of this.files) {
      if (this.copies.get(key)?.span.records.length > 0) continue;
      unused.push(name);
      this.files.delete(key);
    }
    const copies = [];
    for (const [key, { id, span, status, size, move }] of this.copies) {
      const old = this.files.get(key) ?? NO_FILE;
      if (span.records.length > old.count) {
        const name = old.name ?? `${this.next++}.records`;
        const part = { records: span.records.slice(old.count), requests: span.requests.slice(old.count) };
        const line = Buffer.concat([bytesOf(part), Buffer.from("\n")]);
        writeSynced(this.at(name), old.name ? "a" : "w", line);
        if (!old.name) sync(this.root);
        this.files.set(key, { name, length: old.length + line.length, hash: chained(old.hash, line), count: span.records.length });
      }
      copies.push({ id, start: span.start, status, size, move, file: this.files.get(key) ?? null });
    }
    this.replace("manifest", this.packManifest({ disk: this.disk, next: this.next, expired: [...this.expired], copies }));
    for (const name of unused) fs.unlinkSync(this.at(name));
  }
}

module.exports = { Segments };
