// Pure code that the client and the server share. It is neither protocol nor public API, and is here because this is
// the only package on which both depend.
export { DeadlineHeap, type HeapEntry } from './deadline-heap.js';
export { IdTable } from './id-table.js';
