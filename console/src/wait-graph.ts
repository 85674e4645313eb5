/** Builds and lays out the graph of who waits for whom. */
import { Graph, layout } from '@dagrejs/dagre';
import { shortenAll, visible } from './format.js';
import { link } from './route.js';
import type { Contended, Lease, Waiter } from './wire.js';

export const NODE_HEIGHT = 32;
const MAX_LABEL = 32;
/** The font of `.node text`. Text is measured, because scripts such as Japanese are wider than Latin. */
const FONT = '12px ui-monospace, monospace';
const NODE_PADDING = 24;

export interface GraphNode {
  readonly id: string;
  readonly label: string;
  /** The link to a lock; `undefined` for a client. */
  readonly href: string | undefined;
  isDeadlocked: boolean;
}

export interface GraphEdge {
  readonly from: string;
  readonly to: string;
  /** A client waits for a lock, or a lock is held by a client. */
  readonly kind: 'waits' | 'held';
  readonly isDeadlocked: boolean;
}

export interface WaitGraph {
  readonly nodes: readonly GraphNode[];
  readonly edges: readonly GraphEdge[];
}

interface Point {
  readonly x: number;
  readonly y: number;
}

export interface Drawing {
  readonly width: number;
  readonly height: number;
  /** Positions are the centres of the nodes. */
  readonly nodes: readonly (GraphNode & Point & { readonly text: string; readonly width: number })[];
  readonly edges: readonly (GraphEdge & { readonly path: string })[];
}

/** Returns the nodes and edges in a fixed order, so that the drawing changes only when the waits do. */
export function waitGraph(resources: readonly Contended[]): WaitGraph {
  const nodes = new Map<string, GraphNode>();
  const edges = new Map<string, GraphEdge>();
  const addNode = (id: string, label: string, isDeadlocked: boolean, href?: string): string => {
    nodes.set(id, { id, label: visible(label), href, isDeadlocked: isDeadlocked || !!nodes.get(id)?.isDeadlocked });
    return id;
  };
  const addEdge = (edge: GraphEdge): void => {
    const id = `${edge.from}\n${edge.to}`;
    if (!edges.get(id)?.isDeadlocked) edges.set(id, edge);
  };
  const hasSeveralNamespaces = new Set(resources.map(({ namespace }) => namespace)).size > 1;
  for (const { holders = [], name = '', namespace, semaphore, waiters = [] } of resources.toSorted(byName)) {
    const inDeadlock = waiters.some((waiter) => waiter.suspectedDeadlock);
    const lock = addNode(
      JSON.stringify([namespace, name, semaphore]),
      hasSeveralNamespaces ? `${namespace}: ${name}` : name,
      inDeadlock,
      link('lock', { namespace, name }),
    );
    for (const waiter of waiters.toSorted(byClient)) {
      const { clientName = '', suspectedDeadlock: isDeadlocked = false } = waiter;
      addEdge({ from: addNode(clientId(waiter), clientName, isDeadlocked), to: lock, kind: 'waits', isDeadlocked });
    }
    for (const holder of holders) {
      const isDeadlocked = inDeadlock && holder.suspectedDeadlock !== undefined;
      const to = addNode(clientId(holder) || `${lock} ${holder.token}`, holder.clientName || 'unknown', isDeadlocked);
      addEdge({ from: lock, to, kind: 'held', isDeadlocked });
    }
  }
  return { nodes: [...nodes.values()], edges: [...edges.values()] };
}

function byName(one: Contended, other: Contended): number {
  return `${one.namespace} ${one.name}`.localeCompare(`${other.namespace} ${other.name}`);
}

function byClient(one: Waiter, other: Waiter): number {
  return clientId(one).localeCompare(clientId(other));
}

/** Identifies a client process. Each unary lock has its own session id, so only the name connects a client's locks. */
function clientId({ clientName, identity, sessionId = '', unary }: Lease | Waiter): string {
  return unary ? JSON.stringify([identity, clientName]) : sessionId;
}

/** Places waiters on the left and holders on the right. */
export function drawGraph({ edges, nodes }: WaitGraph): Drawing {
  const graph = new Graph().setGraph({ rankdir: 'LR', nodesep: 14, ranksep: 56, marginx: 16, marginy: 16 });
  // Ids are replaced by numbers, because the library uses them as keys of plain objects.
  const numbers = new Map(nodes.map(({ id }, index) => [id, String(index)]));
  const ends = ({ from, to }: GraphEdge): [string, string] => [numbers.get(from) ?? '', numbers.get(to) ?? ''];
  const texts = shortenAll(
    nodes.map(({ label }) => label),
    MAX_LABEL,
  );
  const ruler = new OffscreenCanvas(0, 0).getContext('2d') as OffscreenCanvasRenderingContext2D;
  ruler.font = FONT;
  for (const [index, text] of texts.entries()) {
    graph.setNode(String(index), { width: ruler.measureText(text).width + NODE_PADDING, height: NODE_HEIGHT });
  }
  for (const edge of edges) graph.setEdge(...ends(edge), {});
  layout(graph);
  const { width = 0, height = 0 } = graph.graph();
  return {
    width,
    height,
    nodes: nodes.map((node, index) => ({ ...graph.node(String(index)), ...node, text: texts[index] })),
    edges: edges.map((edge) => ({ ...edge, path: curveThrough(graph.edge(...ends(edge)).points) })),
  };
}

/** Returns an SVG path from the first point to the last that rounds off the points between them. */
function curveThrough([first, ...rest]: readonly Point[]): string {
  const curves = rest.map(({ x, y }, index) => {
    const next = rest[index + 1];
    return next === undefined ? `L${x} ${y}` : `Q${x} ${y} ${(x + next.x) / 2} ${(y + next.y) / 2}`;
  });
  return `M${first?.x} ${first?.y}${curves.join('')}`;
}
