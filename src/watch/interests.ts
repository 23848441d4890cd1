import type { KeyRange } from '../wire/range.ts'

/** Anything that covers a key range. */
export interface Interest {
  readonly range: KeyRange
}

/** Sorts after every key, because keys are byte strings. */
const NO_END = '\u0100'

interface Node<Each> {
  readonly each: Each
  readonly from: string
  readonly to: string
  /** A unique pseudorandom number. It also orders ranges with the same start. */
  readonly priority: number
  /** The largest `to` in this subtree. */
  maxTo: string
  left: Tree<Each>
  right: Tree<Each>
}

type Tree<Each> = Node<Each> | undefined

/**
 * Finds the ranges that contain a key. The tree is balanced as a treap, so insertion, removal and each match take
 * logarithmic time.
 */
export class Interests<Each extends Interest> {
  #root: Tree<Each>
  /** The state of a xorshift generator, which does not repeat within 2^32 steps. */
  #random = 0x2545f491

  /** Returns a handle for `remove`. */
  add(each: Each): number {
    this.#random ^= this.#random << 13
    this.#random ^= this.#random >>> 17
    this.#random ^= this.#random << 5
    const priority = this.#random
    const from = keyOf(each.range.from)
    const to = each.range.to === undefined ? NO_END : keyOf(each.range.to)
    this.#root = insert(this.#root, {
      each,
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
  remove(each: Each, handle: number): void {
    this.#root = remove(this.#root, keyOf(each.range.from), handle)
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
  find(key: string, found: (each: Each) => void): void {
    find(this.#root, key, found)
  }
}

/** Converts bytes to a string with one character per byte, which sorts in the same order. */
export function keyOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1')
}

function find<Each>(tree: Tree<Each>, key: string, found: (each: Each) => void): void {
  for (let node = tree; node !== undefined && key < node.maxTo; node = node.right) {
    find(node.left, key, found)
    if (node.from > key) return
    if (key < node.to) found(node.each)
  }
}

function isBefore<Each>(from: string, priority: number, node: Node<Each>): boolean {
  return from === node.from ? mixed(priority) < mixed(node.priority) : from < node.from
}

/** Ordering equal starts by the raw priority would degrade the tree into a list. */
function mixed(priority: number): number {
  return Math.imul(priority, 0x9e3779b1)
}

function updated<Each>(node: Node<Each>): Node<Each> {
  const { left, right } = node
  node.maxTo = node.to
  if (left !== undefined && left.maxTo > node.maxTo) node.maxTo = left.maxTo
  if (right !== undefined && right.maxTo > node.maxTo) node.maxTo = right.maxTo
  return node
}

function insert<Each>(tree: Tree<Each>, node: Node<Each>): Node<Each> {
  if (tree === undefined) return node
  const [side, other] = isBefore(node.from, node.priority, tree) ? LEFT_FIRST : RIGHT_FIRST
  const child = insert(tree[side], node)
  if (child.priority < tree.priority) {
    tree[side] = child
    if (node.to > tree.maxTo) tree.maxTo = node.to
    return tree
  }
  tree[side] = child[other]
  child[other] = updated(tree)
  return updated(child)
}

const LEFT_FIRST = Object.freeze(['left', 'right'] as const)
const RIGHT_FIRST = Object.freeze(['right', 'left'] as const)

function remove<Each>(tree: Tree<Each>, from: string, priority: number): Tree<Each> {
  if (tree === undefined) return undefined
  if (tree.priority === priority) return joined(tree.left, tree.right)
  if (isBefore(from, priority, tree)) tree.left = remove(tree.left, from, priority)
  else tree.right = remove(tree.right, from, priority)
  return updated(tree)
}

function joined<Each>(left: Tree<Each>, right: Tree<Each>): Tree<Each> {
  if (left === undefined || right === undefined) return left ?? right
  if (left.priority > right.priority) {
    left.right = joined(left.right, right)
    return updated(left)
  }
  right.left = joined(left, right.left)
  return updated(right)
}
