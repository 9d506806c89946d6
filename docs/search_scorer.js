// Sphinx scores all pages alike whose headings have any word of the query, and then sorts them by
// name. This scorer puts a result first if its own title has those words.
var Scorer = {
  score: ([, title, , , score]) => {
    const stemmer = new Stemmer();
    const listStems = (text) => splitQuery(text.toLowerCase()).map((word) => stemmer.stemWord(word));
    const query = new URLSearchParams(window.location.search).get("q") ?? "";
    const titleStems = listStems(title);
    const matches = listStems(query).filter((stem) => titleStems.includes(stem));
    return score + Scorer.title * matches.length;
  },

  // These are Sphinx's default weights, which a scorer has to repeat.
  title: 15,
  partialTitle: 7,
  term: 5,
  partialTerm: 2,
  objNameMatch: 11,
  objPartialMatch: 6,
  objPrio: { 0: 15, 1: 5, 2: -5 },
  objPrioDefault: 0,
};
