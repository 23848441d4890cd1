import { randomUUID } from 'node:crypto'
import { type BalsaClient, OutOfBoundsError } from 'balsa-client'

export interface Order {
  readonly id: string
  readonly item: string
}

/** How long a request can be repeated safely. */
const REMEMBER_MS = 24 * 3_600_000

const PAGE_SIZE = 20

/** Takes an item from the stock, at most once per idempotency key. Resolves to undefined if it is sold out. */
export async function placeOrder(
  shop: BalsaClient,
  user: string,
  idempotencyKey: string,
  item: string,
): Promise<Order | undefined> {
  const order = { id: `${Date.now()}-${randomUUID()}`, item }
  const request = `requests/${user}/${idempotencyKey}`
  try {
    const outcome = await shop.transaction({
      if: [{ key: request, exists: false }],
      then: [
        { increment: `stock/${item}`, by: -1, min: 0 },
        { put: `orders/${user}/${order.id}`, value: { json: order } },
        { put: request, value: { json: order }, ttlMs: REMEMBER_MS },
      ],
      else: [{ get: request }],
    })
    return outcome.succeeded ? order : outcome.results[0].entry!.json<Order>()
  } catch (error) {
    if (error instanceof OutOfBoundsError) return undefined
    throw error
  }
}

/** Lists a user's orders, newest first. `next` is the `after` of the next page. */
export async function listOrders(
  shop: BalsaClient,
  user: string,
  after: string | undefined,
): Promise<{ orders: Order[]; next: string | undefined }> {
  const own = shop.namespace(`orders/${user}/`)
  const page = await own.scan({ prefix: '' }, { after, reverse: true, limit: PAGE_SIZE }).toArray()
  return { orders: page.map((entry) => entry.json<Order>()), next: page[PAGE_SIZE - 1]?.keyText }
}
