import { promisify } from 'node:util'
import type { BalsaClient } from 'balsa-client'
import { type Request, Router } from 'express'
import session from 'express-session'
import { listOrders, placeOrder } from './orders.ts'
import { SessionStore } from './sessions.ts'

const IDLE_MS = 30 * 60_000

/** The routes that need a session. They fail closed: without the cluster, nobody is logged in. */
export function shopRoutes(client: BalsaClient, secret: string): Router {
  const sessions = new SessionStore(client.namespace('sessions/'), IDLE_MS)
  const routes = Router()
  routes.use(session({ store: sessions, secret, resave: false, saveUninitialized: false }))

  // Check the user's password here.
  routes.post('/login/:user', async (request, response) => {
    await promisify(request.session.regenerate.bind(request.session))()
    request.session.user = encodeURIComponent(request.params.user)
    // Otherwise, it is saved only after the response has begun, which is too late to report an error.
    await promisify(request.session.save.bind(request.session))()
    response.sendStatus(204)
  })

  routes.use((request, response, next) => {
    if (request.session.user === undefined) response.status(401).json({ error: 'log in first' })
    else next()
  })

  routes.post('/logout-everywhere', async (request, response) => {
    await sessions.logOutEverywhere(userOf(request))
    response.sendStatus(204)
  })

  routes.post('/orders/:item', async (request, response) => {
    const key = request.get('Idempotency-Key')
    if (!key) return void response.status(400).json({ error: 'the header Idempotency-Key is required' })
    const order = await placeOrder(client, userOf(request), key, request.params.item)
    response.status(order ? 201 : 409).json(order ?? { error: 'sold out' })
  })

  routes.get('/orders', async (request, response) => {
    const { after } = request.query
    response.json(await listOrders(client, userOf(request), typeof after === 'string' ? after : undefined))
  })
  return routes
}

function userOf(request: Request): string {
  return request.session.user!
}
