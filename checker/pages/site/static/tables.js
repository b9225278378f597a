// Names each cell's column, so that the style sheet can show a wide table as a list on a phone.
"use strict";

for (const table of document.querySelectorAll("table.docutils")) {
  const head = [...table.querySelectorAll("thead th")].map((cell) => cell.textContent.trim());
  if (head.length < 2 || !table.querySelector(".long-cell, .long-word")) continue;
  table.classList.add("stacked");
  if (head.length === 2) continue; // a name and its description need no labels
  for (const cell of table.querySelectorAll("td + td")) {
    if (cell.textContent.trim() && head[cell.cellIndex]) cell.dataset.label = head[cell.cellIndex];
  }
}
