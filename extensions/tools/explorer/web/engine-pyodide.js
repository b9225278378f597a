// Screens come from the same Python code, which Pyodide runs in a worker of this page.
const engine = (() => {
  // The worker: its first message holds the files, and each later one is a request.
  function work() {
    let answer;
    async function start(files) {
      const read = fetch;
      const file = async (name, type = "") => {
        const bytes = Uint8Array.fromBase64?.(files[name]); // quicker, in browsers that have it
        const packed = bytes ? new Response(bytes) : await read(`data:;base64,${files[name]}`);
        const plain = packed.body.pipeThrough(new DecompressionStream("gzip"));
        return new Response(plain, { headers: { "Content-Type": type } });
      };
      const module = async (name) =>
        import(`data:text/javascript;charset=utf-8,${encodeURIComponent(await (await file(name)).text())}`);
      // Pyodide fetches its files by their addresses, and gets them from here.
      self.fetch = (address) => file(String(address).split("/").pop(), "application/wasm");
      const { loadPyodide } = await module("pyodide.mjs");
      const createPyodideModule = (await module("pyodide.asm.mjs")).default;
      const python = await loadPyodide({ indexURL: "file:///pyodide/", createPyodideModule });
      python.unpackArchive(await (await file("model.zip")).arrayBuffer(), "zip");
      answer = python.pyimport("malachi_model.extensions.tools.explorer.screens").answer;
    }
    onmessage = async ({ data }) => {
      try {
        postMessage({ text: answer ? answer(data) : await start(data) });
      } catch (error) {
        postMessage({ error: `Internal error: ${String(error.message).trim().split("\n").pop()}` });
      }
    };
  }

  const worker = new Worker(`data:text/javascript,${encodeURIComponent(`(${work})()`)}`, { type: "module" });
  const failed = new Promise((resolve) => { worker.onerror = resolve; });
  const send = (message) => new Promise((resolve, reject) => {
    worker.onmessage = ({ data }) => (data.error ? reject(new Error(data.error)) : resolve(data.text));
    failed.then(() => reject(new Error("This browser cannot start Python. Run `malachi-model explore`.")));
    worker.postMessage(message);
  });
  const started = new Promise((done) => {
    const script = Object.assign(document.createElement("script"), { src: "python.js", onload: done, onerror: done });
    document.head.append(script);
  }).then(() => window.PYTHON && send(window.PYTHON));

  return {
    site: "../",
    async ask(body) {
      await started;
      if (window.PYTHON) return send(body);
      const what = location.hash.slice(1).replaceAll("'", "%27");
      throw new Error(
        "This site was built without Pyodide, which runs the model in the browser and comes from npm. " +
        `To see this on your own machine: \`malachi-model explore${what && ` '${what}'`}\``);
    },
  };
})();
