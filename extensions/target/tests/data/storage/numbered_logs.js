// numbered_logs.js BUG: a store with the logs 0.log, 1.log and so on. Every second log begins with
// a checkpoint. It repairs a torn log by a copy, and exits at damage or at a gap in the numbers.
"use strict";
const fs = require("node:fs");
const { Damaged, run, bytesOf, sync, writeSynced } = require("./blind/lib-base.js");
const { Log } = require("./blind/lib-log.js");

const BUG = process.argv[2];
// A new log syncs the folder, which would hide a mistake of the repair.
const FRAMES_PER_LOG = BUG.startsWith("repair") ? 100 : 3;
const MOST_LOGS = 2, HEADER = 20;

class NumberedLogs extends Log {
  numbers() {
    const logs = fs.readdirSync(this.root).filter((name) => name.endsWith(".log"));
    return logs.map((name) => parseInt(name)).sort((a, b) => a - b);
  }

  open() {
    this.syncFound();
    const numbers = this.numbers();
    if (numbers.some((number, place) => number !== numbers[0] + place)) throw new Damaged("a log is missing");
    this.last = numbers.at(-1) ?? -1;
    this.frames = FRAMES_PER_LOG;
    for (const number of numbers) {
      const name = `${number}.log`, log = this.read(name);
      this.isOld = number !== this.last;
      this.frames = 0;
      const end = this.replay(log);
      if (end < log.length && this.isOld) throw new Damaged("only the last log can be torn");
      if (end < log.length) this.repair(name, log.subarray(0, end));
    }
  }

  unframe(rest) {
    const frame = super.unframe(rest);
    const isTrusted = this.isOld && BUG === "old-logs-unchecked";
    return isTrusted ? { ...frame, payload: rest.subarray(HEADER, frame.size) } : frame;
  }

  repair(name, good) {
    if (BUG === "repair-in-place") return writeSynced(this.at(name), "w", good);
    writeSynced(this.at("draft"), "w", good);
    fs.renameSync(this.at("draft"), this.at(name));
    if (BUG !== "repair-not-synced") sync(this.root);
  }

  apply({ disk, expired, copies }) {
    Object.assign(this, { disk, expired: new Map(expired) });
    this.copies = new Map([...this.copies, ...copies].filter(([, { id }]) => !this.hasExpired(id)));
  }

  frameOf(copies) {
    return this.frame(bytesOf([{ disk: this.disk, expired: [...this.expired], copies }]));
  }

  persist(changes) {
    const changed = changes.filter(({ copy }) => copy).map(({ key, copy }) => [key, copy]);
    if (this.frames++ < FRAMES_PER_LOG) return writeSynced(this.at(`${this.last}.log`), "a", this.frameOf(changed));
    const old = this.numbers(), isCheckpoint = old.length >= MOST_LOGS;
    this.frames = 1;
    this.replace(`${++this.last}.log`, this.frameOf(isCheckpoint ? [...this.copies] : changed));
    if (!isCheckpoint) return;
    for (const number of old) {
      fs.unlinkSync(this.at(`${number}.log`));
      if (BUG !== "deletions-in-order") sync(this.root);
    }
    sync(this.root);
  }
}

run(NumberedLogs);
