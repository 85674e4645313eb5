const COLUMNS = 120;

export function wrapped(paragraph: string): string {
  return paragraph
    .replace(new RegExp(`(.{1,${COLUMNS}})(?: +|$)`, 'g'), '$1\n')
    .replace(/ +$/gm, '')
    .trimEnd();
}

/** Replaces the text between a section's markers. Throws if they are missing. */
export function withSection(document: string, name: string, text: string, writer = 'make bench'): string {
  const [opening, closing] = [`<!-- ${name}: written by ${writer} -->`, `<!-- ${name}: end -->`];
  const [begin, end] = [document.indexOf(opening), document.indexOf(closing)];
  if (begin < 0 || end < begin) throw new Error(`the document lacks ${opening} … ${closing}`);
  return `${document.slice(0, begin + opening.length)}\n\n${text}\n\n${document.slice(end)}`;
}

/** States the setup of a page's results once. If they come from several setups, each one lists its results. */
export function setupsText(results: readonly { readonly name: string; readonly setup: string }[]): string {
  const setups = [...new Set(results.map(({ setup }) => setup))];
  const namesOf = (setup: string): string[] => results.filter((each) => each.setup === setup).map(({ name }) => name);
  return setups
    .map((setup) =>
      wrapped(setups.length === 1 ? `${setup}.` : `${setup}. Results from this setup: ${namesOf(setup).join('; ')}.`),
    )
    .join('\n\n');
}
