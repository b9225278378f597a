// A broker behind protocol 1: fill in the marked places.
// Values: strings, numbers, arrays (lists) and objects (records) are themselves; a tuple is
// {"#tup": [...]}, a map {"#map": [[key, value], ...]}, bytes {"#bytes": base64}.
"use strict";

const { createHash } = require("crypto");
const { inspect } = require("util");

const OK = { tag: "ok", value: { "#tup": [] } };

function say(message) {
  process.stdout.write(JSON.stringify(message) + "\n");
}

// The lines of a stream, which "\n" alone ends: a text may hold U+2028, and readline splits there.
async function* linesOf(stream) {
  let begun = [];
  for await (const chunk of stream) {
    let from = 0;
    for (let end = chunk.indexOf(10); end >= 0; end = chunk.indexOf(10, from)) {
      yield Buffer.concat([...begun, chunk.subarray(from, end)]).toString();
      begun = [];
      from = end + 1;
    }
    begun.push(chunk.subarray(from));
  }
}

class Effects {
  constructor(call, lines) {
    this.call = call;
    this.lines = lines;
    this.count = 0;
  }

  // Ask for one effect (command, replicate, read, policy), and wait for its answer.
  async ask(kind, args) {
    this.count += 1;
    say({ type: "effect", id: this.count, call: this.call, kind, args });
    return JSON.parse((await this.lines.next()).value).value;
  }
}

// FILL IN: your broker. A call takes it as it is, the arguments and the effects, and answers it as
// it is afterwards, and the reply. `malachi-model conform list` names the calls by profile.
const calls = {
  // FILL IN: open a broker with these options.
  open: async (_broker, args, _effects) => {
    return [{ options: args }, OK];
  },

  // FILL IN: send the command, hold the view that comes back, answer the reply.
  create_topic: async (broker, args, effects) => {
    const answer = await effects.ask("command", { command: { tag: "create_topic", value: args } });
    return [broker, answer.reply];
  },
};

// FILL IN: the state of a broker, once you want to be judged at L3.
function shown(_broker) {
  throw new Error("not filled in");
}

// A text that identifies all that a broker holds. This sees no #private field and no variable of a
// closure, so add those, and leave out readings of a clock.
function digest(broker) {
  const whole = { depth: null, maxArrayLength: null, maxStringLength: null, customInspect: false };
  return createHash("sha256").update(inspect(broker, whole)).digest("hex");
}

const welcome = {
  type: "welcome",
  protocol: 1,
  implementation: "my frontend", // FILL IN: its name, for reports
  ops: Object.keys(calls),
  level: "L1",
  // FILL IN, once you show states: { show: true } sends each along with its reply.
  capabilities: {},
};

async function answered(brokers, message, lines) {
  try {
    const call = calls[message.op];
    const effects = new Effects(message.id, lines);
    const before = brokers.get(message.broker);
    const [after, reply] = await call(before, message.args, effects);
    // A refused `open` has no broker to answer: what the name stood for, if anything, stays.
    const broker = after ?? before;
    if (broker) brokers.set(message.broker, broker);
    const said = { type: "reply", id: message.id, value: reply };
    if (message.show && broker) said.state = shown(broker);
    if (message.digest && broker) said.digest = digest(broker);
    return said;
  } catch (error) {
    const kind = error instanceof RangeError ? "argument" : error.name;
    return { type: "crash", id: message.id, kind, message: error.message };
  }
}

async function main() {
  const brokers = new Map();
  const lines = linesOf(process.stdin);
  for (let line = await lines.next(); !line.done; line = await lines.next()) {
    const message = JSON.parse(line.value);
    if (message.type === "hello") say(welcome);
    else if (message.type === "call") say(await answered(brokers, message, lines));
    else if (message.type === "snapshot")
      say({ type: "state", id: message.id, value: shown(brokers.get(message.broker)) });
    else if (message.type === "reset") {
      brokers.clear();
      say({ type: "ready", id: message.id });
    } else break;
  }
  // What was written may still be on its way, so the program ends by itself.
  process.stdin.destroy();
}

main();
