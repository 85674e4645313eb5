// Pure code that the client, the server and the console share. It is neither protocol nor public API, and is here because this is
// the only package on which all depend.
export { commandText, rerunText, shellWord } from './command-text.js';
export { DeadlineHeap, type HeapEntry } from './deadline-heap.js';
export { IdTable } from './id-table.js';
