// Orders the results of Sphinx's search, which calls `Scorer.score` for each. See ranking.py.
"use strict";

// A page that is opened from a disk may not fetch the other pages for their excerpts.
if (location.protocol === "file:") DOCUMENTATION_OPTIONS.SHOW_SEARCH_SUMMARY = false;

Scorer.score = ([page, title, anchor, , found]) => {
  const query = (new URLSearchParams(location.search).get("q") ?? "").trim().toLowerCase();
  const name = title.toLowerCase();
  // First comes what the query names: a page by its title, or a rule or counterexample by its id.
  if (name === query || (/\d/.test(query) && name.startsWith(`${query} `))) return Infinity;
  // Then the pages that are most about all its words. A part of a page has half the page's score.
  const stemmer = new Stemmer();
  const weights = splitQuery(query).map((word) => WEIGHTS[stemmer.stemWord(word)]?.[page] ?? 0);
  const product = weights.reduce((all, weight) => all * (weight + 1), 1);
  return product ** (1 / weights.length) * (anchor ? 0.5 : 1) + found / 100;
};
