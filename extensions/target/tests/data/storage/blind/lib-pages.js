// Shared: one file of 512-byte pages. Pages 0 and 1 are twin superblocks, which point to a catalog,
// which points to an extent for each copy. Each pointer has the checksum of what it points to.
"use strict";
const fs = require("node:fs");
const { keyOf, emptyCopy } = require("./lib-rules.js");
const { Base, Damaged, hex, bytesOf, valueOf, sealed, unsealed, withFile, writeAt, sync } = require("./lib-base.js");

const PAGE = 512;
const pagesOf = (length) => Math.ceil(Number(length) / PAGE);

function superblocks(generation, catalog) {
  const body = Buffer.alloc(PAGE - 8, " ");
  bytesOf({ generation, catalog }).copy(body);
  return Buffer.concat([sealed(body), sealed(body)]);
}

function follow(image, { page, length, hash }) {
  const bytes = image.subarray(Number(page) * PAGE, Number(page) * PAGE + Number(length));
  return hex(bytes) === hash ? valueOf(bytes) : null;
}

function refuse(what) {
  fs.writeSync(2, `The data file is damaged: ${what}.\n`);
  process.exit(1);
}

class Pages extends Base {
  open() {
    this.extents = new Map();
    this.catalog = null;
    this.generation = 0n;
    sync(this.root);
    const image = this.read("data");
    this.hasFile = image !== null;
    if (!this.hasFile) return;
    sync(this.at("data"));

    // A write is torn only between pages. So the twins differ only after damage, or after a crash
    // in a commit that nobody has heard of, and then either of them is right.
    const good = [];
    for (const page of [0, 1]) {
      try {
        good.push(valueOf(unsealed(image.subarray(page * PAGE, (page + 1) * PAGE))));
      } catch (error) {
        if (!(error instanceof Damaged)) throw error;
      }
    }
    if (good.length === 0) refuse("both superblocks");
    Object.assign(this, good.reduce((a, b) => (b.generation > a.generation ? b : a)));
    const catalog = this.catalog ? follow(image, this.catalog) : { disk: null, expired: [], copies: [] };
    if (catalog === null) refuse("the catalog");
    // The twins agree again before any page is reused, and before any message is sent.
    if (!superblocks(this.generation, this.catalog).equals(image.subarray(0, 2 * PAGE))) {
      withFile(this.at("data"), "r+", (fd) => this.publish(fd));
    }

    this.disk = catalog.disk;
    this.expired = new Map(catalog.expired);
    for (const { id, start, status, size, move, extent } of catalog.copies) {
      const empty = { ...emptyCopy(id, start, status), move };
      const span = extent ? follow(image, extent) : empty.span;
      if (extent) this.extents.set(keyOf(id), extent);
      if (span) this.copies.set(keyOf(id), { ...empty, span, size });
      else this.saveCopy({ ...empty, status: "damaged" });
    }
    this.commit();
  }

  publish(fd) {
    writeAt(fd, superblocks(this.generation, this.catalog), 0);
    fs.fdatasyncSync(fd);
  }

  /** What this commit must not overwrite: all that the last commit points to. */
  pinned(_kept) {
    return [this.catalog, ...this.extents.values()];
  }

  persist(changes) {
    if (!this.hasFile) this.replace("data", superblocks(0n, null));
    this.hasFile = true;
    const kept = new Map([...this.extents].filter(([key]) => this.copies.has(key)));
    for (const { key, old, copy } of changes) {
      if (copy && old?.span.records.length !== copy.span.records.length) kept.delete(key);
    }
    const taken = this.pinned(kept).filter(Boolean);

    withFile(this.at("data"), "r+", (fd) => {
      const put = (value) => {
        const bytes = bytesOf(value);
        const padded = Buffer.alloc(pagesOf(bytes.length) * PAGE);
        bytes.copy(padded);
        let page = 2; // First fit.
        for (const other of taken.sort((a, b) => Number(a.page) - Number(b.page))) {
          if (page + pagesOf(bytes.length) <= Number(other.page)) break;
          page = Math.max(page, Number(other.page) + pagesOf(other.length));
        }
        writeAt(fd, padded, page * PAGE);
        const extent = { page, length: bytes.length, hash: hex(bytes) };
        taken.push(extent);
        return extent;
      };
      const copies = [];
      for (const [key, { id, span, status, size, move }] of this.copies) {
        if (span.records.length > 0 && !kept.has(key)) kept.set(key, put(span));
        copies.push({ id, start: span.start, status, size, move, extent: kept.get(key) ?? null });
      }
      this.catalog = put({ disk: this.disk, expired: [...this.expired], copies });
      this.extents = kept;
      this.generation += 1n;
      fs.fdatasyncSync(fd);
      this.publish(fd);
    });
  }
}

module.exports = { Pages };
