// Shared: checksums and file operations.
"use strict";

const crypto = require("node:crypto");
const fs = require("node:fs");
const { encode, decode } = require("../blind/lib-rules.js");

const SUM_BYTES = 16;

/** Damage that makes the store refuse to run. */
class Corruption extends Error {}

function checksum(bytes) {
  return crypto.createHash("sha256").update(bytes).digest("hex").slice(0, SUM_BYTES);
}

/** The text, preceded by its checksum. */
function protect(text) {
  return Buffer.from(checksum(text) + text);
}

/** The text that was protected, or null if the checksum is wrong. */
function verify(bytes) {
  const body = bytes.subarray(SUM_BYTES);
  return bytes.toString("latin1", 0, SUM_BYTES) === checksum(body) ? body.toString() : null;
}

function sync(file) {
  const descriptor = fs.openSync(file, "r");
  try {
    fs.fsyncSync(descriptor);
  } finally {
    fs.closeSync(descriptor);
  }
}

function writeSynced(file, bytes) {
  fs.writeFileSync(file, bytes);
  sync(file);
}

/** Replace a file, all or nothing. The caller has to sync the directory. */
function replaceValue(file, value) {
  writeSynced(`${file}.tmp`, protect(encode(value)));
  fs.renameSync(`${file}.tmp`, file);
}

function readValue(file) {
  const text = verify(fs.readFileSync(file));
  if (text === null) throw new Corruption(`wrong checksum in ${file}`);
  return decode(text);
}

module.exports = {
  SUM_BYTES, Corruption, checksum, protect, verify, sync, writeSynced, replaceValue, readValue,
};
