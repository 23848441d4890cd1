/** A directed graph: the edges from each node, by its number. */
export type Graph<E extends Edge = Edge> = readonly (readonly E[])[]

/** An edge between two nodes. */
export interface Edge {
  readonly from: number
  readonly to: number
}

/**
 * Returns the strongly connected components (Tarjan, 1972): in each, every node can be reached from every other. A
 * component comes after all those that can be reached from it.
 */
export function components(graph: Graph): readonly (readonly number[])[] {
  const found: number[][] = []
  /** Each node's discovery time; Infinity once its component is known. */
  const reached: number[] = []
  /** The earliest known discovery time reachable from each node (its lowlink). */
  const earliest: number[] = []
  const open: number[] = []
  const path: { readonly node: number; next: number }[] = []
  let moment = 0
  const enter = (node: number): void => {
    reached[node] = earliest[node] = moment++
    open.push(node)
    path.push({ node, next: 0 })
  }
  const sink = (node: number, other: number): void => {
    earliest[node] = Math.min(earliest[node]!, other)
  }
  for (const root of graph.keys()) {
    if (reached[root] === undefined) enter(root)
    for (let top = path.at(-1); top !== undefined; top = path.at(-1)) {
      const { node } = top
      const edge = graph[node]![top.next++]
      if (edge !== undefined) {
        if (reached[edge.to] === undefined) enter(edge.to)
        else sink(node, reached[edge.to]!)
        continue
      }
      path.pop()
      const parent = path.at(-1)
      if (parent !== undefined) sink(parent.node, earliest[node]!)
      if (earliest[node] !== reached[node]) continue
      const component = open.splice(open.lastIndexOf(node))
      for (const member of component) reached[member] = Infinity
      found.push(component)
    }
  }
  return found
}

/** Returns the shortest nonempty path from one of the nodes to a matching end. */
export function shortestPath<E extends Edge>(
  graph: Graph<E>,
  starts: Iterable<number>,
  isEnd: (node: number, start: number) => boolean,
): readonly E[] {
  let shortest: readonly E[] = []
  for (const start of starts) {
    const most = shortest.length === 0 ? Infinity : shortest.length - 1
    const path = pathFrom(graph, start, (node) => isEnd(node, start), most)
    if (path !== undefined) shortest = path
  }
  return shortest
}

/** Searches breadth-first, up to a maximum distance. */
function pathFrom<E extends Edge>(
  graph: Graph<E>,
  start: number,
  isEnd: (node: number) => boolean,
  most: number,
): readonly E[] | undefined {
  /** The edge by which each node was first reached. */
  const arrivals = new Map<number, E>()
  let nodes = [start]
  for (let distance = 1; distance <= most && nodes.length > 0; distance++) {
    const edges = nodes.flatMap((node) => graph[node]!)
    nodes = []
    for (const edge of edges) {
      if (arrivals.has(edge.to)) continue
      arrivals.set(edge.to, edge)
      if (isEnd(edge.to)) return pathTo(edge, start, arrivals)
      nodes.push(edge.to)
    }
  }
  return undefined
}

function pathTo<E extends Edge>(last: E, start: number, arrivals: ReadonlyMap<number, E>): readonly E[] {
  const path = [last]
  while (path[0]!.from !== start) path.unshift(arrivals.get(path[0]!.from)!)
  return path
}
