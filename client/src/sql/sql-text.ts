/** Quotes text so that neither server settings nor a query builder's placeholders can change its meaning. */
export function textLiteral(text: string): string {
  const escaped = (character: string): string => `\\U${character.codePointAt(0)?.toString(16).padStart(8, '0')}`;
  return `E'${text.replace(/[^\w ./-]/gu, escaped)}'`;
}

/** Encodes a value as an expression of type json, with the same protection as `textLiteral`. */
export function jsonLiteral(value: unknown): string {
  return `convert_from(decode('${Buffer.from(JSON.stringify(value)).toString('base64')}', 'base64'), 'UTF8')::json`;
}

/** Builds a statement that fails with the SQLSTATE `code` if `condition` holds. The message must not have quotes. */
export function raising(message: string, condition = 'true', code = 'HF003'): string {
  const block = `begin if ${condition} then raise exception '${message}' using errcode = '${code}'; end if; end`;
  return `do '${block.replaceAll("'", "''")}'`;
}

/** Splits SQL into lower-case statements, without comments. Quoted text becomes `_`, and a quoted name one word. */
export function splitStatements(sql: string): readonly string[] {
  // Words are tokens too, so that a `$` or a final `e` inside an identifier does not start a quotation.
  // The alternatives are a line comment, the start of a block comment, quoted text (group 1) and a word or sign (3).
  const token =
    /--[^\r\n]*|\/\*|(e'[^'\\]*(?:(?:\\.|'')[^'\\]*)*'|'[^']*'|"[^"]*"|(\$(?!\d)[\w\x80-\uffff]*\$).*?\2)|([\w\x80-\uffff][\w$\x80-\uffff]*|\S)/gis;
  const words: string[] = [];
  for (let match = token.exec(sql); match !== null; match = token.exec(sql)) {
    const [text, quoted, , word] = match;
    if (text === '/*') token.lastIndex = commentEnd(sql, token.lastIndex);
    else if (quoted?.startsWith('"')) words.push(quoted.replace(/\W/g, '_'));
    else if (quoted !== undefined || word !== undefined) words.push(word ?? '_');
  }
  const statements = words.join(' ').toLowerCase().split(';');
  return statements.map((statement) => statement.trim()).filter(Boolean);
}

/** Finds the end of a block comment. They nest in PostgreSQL. */
function commentEnd(sql: string, start: number): number {
  let depth = 1;
  for (const match of sql.slice(start).matchAll(/\/\*|\*\//g)) {
    depth += match[0] === '/*' ? 1 : -1;
    if (depth === 0) return start + match.index + 2;
  }
  return sql.length;
}
