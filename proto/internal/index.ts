// Pure code that the client and the server share. It is not public API.
export { DeadlineHeap, type HeapEntry } from './deadline-heap.js';
export { IdTable } from './id-table.js';
