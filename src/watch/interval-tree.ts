import type { KeyRange } from '../wire/keys/range.ts'

/** Anything that covers a key range. */
export interface HasRange {
  readonly range: KeyRange
}

/** Sorts after every key, because keys are byte strings. */
const NO_END = '\u0100'

interface Node<Item> {
  readonly each: Item
  readonly from: string
  readonly to: string
  /** A unique pseudorandom number. It also orders ranges with the same start. */
  readonly priority: number
  /** The largest `to` in this subtree. */
  maxTo: string
  left: Tree<Item>
  right: Tree<Item>
}

type Tree<Item> = Node<Item> | undefined

/**
 * Finds the ranges that contain a key. The tree is balanced as a treap, so insertion, removal and each match take
 * logarithmic time.
 */
export class IntervalTree<Item extends HasRange> {
  #root: Tree<Item>
  /** The state of a xorshift generator, which does not repeat within 2^32 steps. */
  #random = 0x2545f491

  /** Returns a handle for `remove`. */
  add(item: Item): number {
    this.#random ^= this.#random << 13
    this.#random ^= this.#random >>> 17
    this.#random ^= this.#random << 5
    const priority = this.#random
    const from = keyOf(item.range.from)
    const to = item.range.to === undefined ? NO_END : keyOf(item.range.to)
    this.#root = insert(this.#root, {
      each: item,
      from,
      to,
      priority,
      maxTo: to,
      left: undefined,
      right: undefined,
    })
    return priority
  }

  /** @param handle the value returned by `add` */
  remove(item: Item, handle: number): void {
    this.#root = remove(this.#root, keyOf(item.range.from), handle)
  }

  /**
   * True if any range contains the key.
   * @param key a string from `keyOf`
   */
  has(key: string): boolean {
    let node = this.#root
    while (node !== undefined) {
      if (node.from > key) node = node.left
      else if (key < node.to || (node.left !== undefined && key < node.left.maxTo)) return true
      else node = node.right
    }
    return false
  }

  /**
   * Calls `onMatch` for each range that contains the key.
   * @param key a string from `keyOf`
   */
  find(key: string, onMatch: (item: Item) => void): void {
    find(this.#root, key, onMatch)
  }
}

/** Converts bytes to a string with one character per byte, which sorts in the same order. */
export function keyOf(bytes: Uint8Array): string {
  // Reading `bytes.buffer` would move a short array out of the heap, into an allocation of its own.
  return (Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes)).toString('latin1')
}

function find<Item>(tree: Tree<Item>, key: string, onMatch: (item: Item) => void): void {
  for (let node = tree; node !== undefined && key < node.maxTo; node = node.right) {
    find(node.left, key, onMatch)
    if (node.from > key) return
    if (key < node.to) onMatch(node.each)
  }
}

function isBefore<Item>(from: string, priority: number, node: Node<Item>): boolean {
  return from === node.from ? scramble(priority) < scramble(node.priority) : from < node.from
}

/** Ordering equal starts by the raw priority would degrade the tree into a list. */
function scramble(priority: number): number {
  return Math.imul(priority, 0x9e3779b1)
}

function updateMaxTo<Item>(node: Node<Item>): Node<Item> {
  const { left, right } = node
  node.maxTo = node.to
  if (left !== undefined && left.maxTo > node.maxTo) node.maxTo = left.maxTo
  if (right !== undefined && right.maxTo > node.maxTo) node.maxTo = right.maxTo
  return node
}

function insert<Item>(tree: Tree<Item>, node: Node<Item>): Node<Item> {
  if (tree === undefined) return node
  const [side, other] = isBefore(node.from, node.priority, tree) ? LEFT_FIRST : RIGHT_FIRST
  const child = insert(tree[side], node)
  if (child.priority < tree.priority) {
    tree[side] = child
    if (node.to > tree.maxTo) tree.maxTo = node.to
    return tree
  }
  tree[side] = child[other]
  child[other] = updateMaxTo(tree)
  return updateMaxTo(child)
}

const LEFT_FIRST = Object.freeze(['left', 'right'] as const)
const RIGHT_FIRST = Object.freeze(['right', 'left'] as const)

function remove<Item>(tree: Tree<Item>, from: string, priority: number): Tree<Item> {
  if (tree === undefined) return undefined
  if (tree.priority === priority) return merge(tree.left, tree.right)
  if (isBefore(from, priority, tree)) tree.left = remove(tree.left, from, priority)
  else tree.right = remove(tree.right, from, priority)
  return updateMaxTo(tree)
}

function merge<Item>(left: Tree<Item>, right: Tree<Item>): Tree<Item> {
  if (left === undefined || right === undefined) return left ?? right
  if (left.priority > right.priority) {
    left.right = merge(left.right, right)
    return updateMaxTo(left)
  }
  right.left = merge(left, right.left)
  return updateMaxTo(right)
}
