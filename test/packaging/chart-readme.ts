// Writes the README of the Helm chart from the values and comments in values.yaml.
// usage: node test/packaging/chart-readme.ts [--check]
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isMap, type Node, parseDocument, type Scalar, stringify, type YAMLMap } from 'yaml';

const CHART = join(import.meta.dirname, '../../ops/helm/holdfast');
/** A page of the manual, such as `docs/operations/postgres.md#the-schema`. */
const MANUAL_PAGE = /\bdocs\/\w+\/([\w-]+\.md)(#[\w-]+)?/g;

const HEAD = `<!-- Generated from values.yaml by test/packaging/chart-readme.ts. Do not edit. -->

# Holdfast Helm chart

[Kubernetes](../../../docs/operations/kubernetes.md) explains how to install the chart. It refuses a misspelt value.

| Value | Default | Description |
|---|---|---|
`;

/** Formats a row for each value, and for each group of values that has a comment. */
function formatRows(map: YAMLMap, prefix: string): string[] {
  return map.items.flatMap((pair, index) => {
    const [key, value] = [pair.key as Scalar<string>, pair.value as Node];
    // The parser attaches the comment above a map's first key to the map.
    const comment = key.commentBefore ?? (index === 0 ? map.commentBefore : undefined) ?? '';
    const description = comment.replace(/\s+/g, ' ').trim().replace(MANUAL_PAGE, '[$1](../../../$&)');
    const name = prefix + key.value;
    if (isMap(value) && !value.flow) {
      const heading = description === '' ? [] : [`| \`${name}\` | | ${description} |`];
      return [...heading, ...formatRows(value, `${name}.`)];
    }
    const shown = stringify(value.toJSON(), { collectionStyle: 'flow', lineWidth: 0 }).trim();
    return [`| \`${name}\` | \`${shown}\` | ${description} |`];
  });
}

const values = parseDocument(readFileSync(join(CHART, 'values.yaml'), 'utf8')).contents as YAMLMap;
const text = `${HEAD}${formatRows(values, '').join('\n')}\n`;
const readme = join(CHART, 'README.md');
if (process.argv[2] !== '--check') writeFileSync(readme, text);
else if (readFileSync(readme, 'utf8') !== text) {
  console.error("the chart's README is out of date: run node test/packaging/chart-readme.ts and commit the result");
  process.exitCode = 1;
}
