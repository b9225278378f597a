// Screens come from the process that serves this page.
const engine = {
  site: null,
  async ask(body) {
    const headers = { "Content-Type": "application/json" };
    const reply = await fetch("ask", { method: "POST", headers, body }).catch(() => {
      throw new Error("`malachi-model explore` has stopped. Start it again, and reload this page.");
    });
    if (!reply.ok) throw new Error(`The explorer refused the request: ${reply.statusText}.`);
    return reply.text();
  },
};
