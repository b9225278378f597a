// Shared: an append-only heap of records, and an index whose replacement commits a step.
"use strict";

const fs = require("node:fs");
const { encode, decode, keyOf, emptyCopy } = require("../blind/lib-rules.js");
const { Engine } = require("./lib-engine.js");
const files = require("./lib-files.js");

const APPENDS_PER_HEAP = 16n;

class Heap extends Engine {
  extents = new Map(); // For each copy, the places and checksums of its records in the heap.
  heapBytes = 0;
  appends = 0n;

  get heapName() {
    return `heap-${this.generation}`;
  }

  get heap() {
    return this.file(this.heapName);
  }

  liveFiles() {
    return ["index", this.heapName];
  }

  recover() {
    files.sync(this.root); // A killed process may have left a rename that is not synced.
    this.load();
    this.deleteObsoleteFiles();
  }

  /** An index names only synced bytes. A torn tail stays as garbage until the next compaction. */
  load() {
    if (!fs.existsSync(this.file("index"))) return;
    const index = files.readValue(this.file("index"));
    this.generation = index.generation;
    this.appends = index.appends;
    this.disk = index.disk;
    this.expired = new Map(index.expired);
    const bytes = this.readRequired(this.heapName);
    this.heapBytes = bytes.length;
    for (const entry of index.copies) this.loadCopy(entry, bytes);
  }

  loadCopy({ fields, start, extents }, heapBytes) {
    const parts = extents.map(({ from, to, sum }) => {
      const bytes = heapBytes.subarray(Number(from), Number(to));
      return this.sumOf(bytes) === sum ? this.unpack(bytes) : null;
    });
    if (parts.includes(null)) {
      // The `Start` that follows commits this mark.
      this.saveCopy({ ...emptyCopy(fields.id, start, "damaged"), move: fields.move });
      return;
    }
    const records = parts.flatMap((part) => part.records);
    const requests = parts.flatMap((part) => part.requests);
    this.copies.set(keyOf(fields.id), { ...fields, span: { start, records, requests } });
    this.extents.set(keyOf(fields.id), extents);
  }

  /** An extent is a line of request ids, followed by the records. */
  pack({ records, requests }) {
    return Buffer.from(`${encode(requests)}\n${encode(records)}`);
  }

  unpack(bytes) {
    const [requests, records] = bytes.toString().split("\n").map(decode);
    return { records, requests };
  }

  sumOf(bytes) {
    return files.checksum(bytes);
  }

  appendExtent(key, part) {
    if (part.records.length === 0) return;
    const bytes = this.pack(part);
    const from = this.heapBytes;
    fs.appendFileSync(this.heap, bytes);
    this.heapBytes += bytes.length;
    this.extents.get(key).push({ from, to: this.heapBytes, sum: this.sumOf(bytes) });
  }

  persist(changes) {
    if (this.generation === 0n) {
      this.format();
      return;
    }
    const before = this.heapBytes;
    for (const change of changes.filter(({ kind }) => kind === "copy")) {
      const key = keyOf(change.fields.id);
      if (change.kept === 0n) this.extents.set(key, []);
      this.appendExtent(key, change);
    }
    if (this.heapBytes > before) {
      this.appends += 1n;
      this.publishRecords();
    } else {
      this.publishIndex();
    }
    if (this.appends >= APPENDS_PER_HEAP) this.compact();
  }

  publishRecords() {
    files.sync(this.heap);
    this.publishIndex();
  }

  publishIndex() {
    const copies = [...this.copies].map(([key, { span, ...fields }]) => {
      return { fields, start: span.start, extents: this.extents.get(key) };
    });
    const { generation, appends, disk } = this;
    const index = { generation, appends, disk, expired: [...this.expired], copies };
    files.replaceValue(this.file("index"), index);
    files.sync(this.root);
  }

  /** Write a new heap without garbage, in which each copy is one extent. */
  writeNextHeap() {
    this.generation += 1n;
    this.appends = 0n;
    this.heapBytes = 0;
    this.extents.clear();
    fs.writeFileSync(this.heap, "");
    for (const [key, { span }] of this.copies) {
      this.extents.set(key, []);
      this.appendExtent(key, span);
    }
    files.sync(this.heap);
  }

  format() {
    this.writeNextHeap();
    files.sync(this.root);
    this.publishIndex();
  }

  compact() {
    this.writeNextHeap();
    files.sync(this.root); // The heap has to exist before an index names it.
    this.publishIndex();
    this.deleteObsoleteFiles();
  }
}

module.exports = { Heap };
