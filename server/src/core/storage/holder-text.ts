// Packs the description of a holder into the one text field that stores have for it.

/** Safe as separators, because names and values contain no control characters. */
const BEFORE_VALUE = '\n';
const BEFORE_TERMS = '\t';

/** The description of a holder that a store keeps in its name field. */
export interface HolderName {
  readonly clientName: string;
  /** The value that the holder publishes, if any. */
  readonly value?: string | undefined;
  /** Opaque settings of a unary lock, stored with the holder's name; see `encodeTerms`. */
  readonly terms?: string | undefined;
}

/** Encodes a holder for a store's name field. An older server shows the parts it does not know as part of the name. */
export function holderText({ clientName, terms, value }: HolderName): string {
  const head = terms === undefined ? clientName : `${clientName}${BEFORE_TERMS}${terms}`;
  return value === undefined ? head : `${head}${BEFORE_VALUE}${value}`;
}

export function readHolderText(text: string): HolderName {
  const [head, value] = splitOnce(text, BEFORE_VALUE);
  const [clientName, terms] = splitOnce(head, BEFORE_TERMS);
  return terms === undefined ? { clientName, value } : { clientName, value, terms };
}

function splitOnce(text: string, separator: string): readonly [string, string?] {
  const at = text.indexOf(separator);
  return at < 0 ? [text] : [text.slice(0, at), text.slice(at + 1)];
}
