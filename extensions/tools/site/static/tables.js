// Shows a table as a list of rows, with labelled cells, while it is too wide for the page.
"use strict";

{
  const tables = [...document.querySelectorAll("table.docutils")];
  for (const table of tables) {
    const head = [...table.querySelectorAll("thead th")].map((cell) => cell.textContent.trim());
    if (head.length <= 2) continue; // a name and its description need no labels
    for (const cell of table.querySelectorAll("td + td")) {
      if (cell.textContent.trim() && head[cell.cellIndex]) cell.dataset.label = head[cell.cellIndex];
    }
  }
  let width;
  const fit = () => {
    if (width === innerWidth) return;
    width = innerWidth;
    for (const table of tables) table.classList.remove("stacked");
    const wide = tables.filter((table) => table.offsetWidth > table.parentElement.clientWidth);
    for (const table of wide) table.classList.add("stacked");
  };
  fit();
  addEventListener("resize", fit);
}
