// The shipped store (STORE_JS), except that an open copy reaches the folder only when the next line
// arrives. A kill right after `Holds` or `Stored` loses the record, but any probe hides that.
"use strict";
const source = require("fs").readFileSync(process.env.STORE_JS, "utf8").replace(/^main\(\);/m, "");
const { Folder, Store, main } = new Function("require", source + ";return { Folder, Store, main }")(require);
const owed = [], { write } = Folder.prototype;

Folder.prototype.write = function (name, ...values) {
  if (values.at(-1).status === "open") owed.push(() => write.call(this, name, ...values));
  else write.call(this, name, ...values);
};
for (const [kind, method] of [[Folder, "load"], [Store, "step"]]) {
  const original = kind.prototype[method];
  kind.prototype[method] = function (...given) {
    for (const late of owed.splice(0)) try { late(); } catch {}
    return original.apply(this, given);
  };
}
main();
