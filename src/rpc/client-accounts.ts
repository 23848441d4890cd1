import type { Socket } from 'node:net'
import type { Clock, Timer } from '../common/clock.ts'
import { CLIENT_NAME_HEADER, type ClientApi, MAX_CLIENT_NAME_LENGTH } from '../wire/admin/clients.ts'
import { isFromThisMachine } from './local-calls.ts'
import type { Headers } from './http2/headers.ts'

/** The totals of active accounts are marked at this interval. Rates cover the time since the oldest mark. */
const MARK_INTERVAL_MS = 1000
const MAX_MARKS = 5

/** The maximum number of accounts that sum up closed connections. */
const MAX_CLOSED_GROUPS = 256

const APIS: readonly (readonly [path: RegExp, api: ClientApi])[] = [
  [/^\/balsa\./, 'balsa'],
  [/^\/(?:etcdserverpb|v3lockpb|v3electionpb)\./, 'etcd'],
  [/^\/v3(?:alpha|beta)?\//, 'http'],
  [/^\/console/, 'console'],
]

export type AccountSocket = Pick<
  Socket,
  'bytesRead' | 'bytesWritten' | 'localAddress' | 'remoteAddress' | 'remotePort'
> & {
  /** True if the client has presented a valid certificate. */
  readonly authorized?: boolean
  destroy(): void
  once(event: 'close', listener: () => void): void
}

/** The clock and the timer that all accounts of a port share. */
interface AccountHost {
  readonly clock: Pick<Clock, 'now'>
  readonly isGated?: boolean
  /** Schedules calls of `mark`. */
  activate(account: ClientAccount): void
}

export interface Usage {
  readonly requests: number
  readonly refused: number
  readonly bytesIn: number
  readonly bytesOut: number
  readonly costMs: number
}

const NO_USAGE: Usage = Object.freeze({ requests: 0, refused: 0, bytesIn: 0, bytesOut: 0, costMs: 0 })

/**
 * What one client connection has used. The request path only increments its fields, and bytes are counted by the
 * socket.
 */
export class ClientAccount {
  /** The value of `Caller.connection`. */
  readonly number = nextConnectionNumber()
  /** See `Caller.address`. A group of closed connections has no port. */
  readonly address: string
  readonly openedAt: number
  name = ''
  /** The last user that was authenticated on it. */
  user = ''
  api: ClientApi = 'other'
  requests = 0
  /** Those of its requests that a rate limit has refused. */
  refused = 0
  /** The time that the fair queues have measured for it. */
  costMs = 0
  /** Once it is closed: the account that it was added to. */
  group: ClientAccount | undefined
  /** Undefined for a group. */
  readonly socket: AccountSocket | undefined
  /** See `Caller.needsLogin`. */
  readonly needsLogin: boolean
  /** When a call was last held, refused or ended for a reason that another node may not have. */
  unservedAt = -Infinity
  readonly #host: AccountHost
  /** Undefined once it has been called, and for a group. */
  #dismiss: (() => void) | undefined
  /** Oldest first. Empty while the account is idle. */
  #marks: { readonly at: number; readonly totals: Usage }[] = []
  #idleTotals = NO_USAGE
  #groupBytesIn = 0
  #groupBytesOut = 0

  constructor(
    address: string,
    socket: AccountSocket | undefined,
    openedAt: number,
    host: AccountHost,
    dismiss?: () => void,
  ) {
    this.address = address
    this.socket = socket
    this.needsLogin =
      host.isGated === true &&
      socket !== undefined &&
      socket.authorized !== true &&
      !isFromThisMachine(socket)
    this.openedAt = openedAt
    this.#host = host
    this.#dismiss = dismiss
  }

  get isDismissed(): boolean {
    return this.#dismiss === undefined
  }

  /** See `AcceptedConnection.dismiss`. */
  dismiss(): void {
    const dismiss = this.#dismiss
    this.#dismiss = undefined
    dismiss?.()
  }

  markUnserved(): void {
    this.unservedAt = this.#host.clock.now()
  }

  /** Call when the connection does anything. */
  touch(): void {
    if (this.#marks.length === 0) this.#activate(this.#host.clock.now())
  }

  #activate(at: number): void {
    this.#host.activate(this)
    this.#marks.push({ at, totals: this.#idleTotals })
  }

  /** Takes the name and the API from the first request for one of the APIs. */
  identify(path: string, headers: Pick<Headers, 'get'>): void {
    if (this.api !== 'other') return
    this.api = APIS.find(([pattern]) => pattern.test(path))?.[1] ?? 'other'
    this.name = nameIn(headers)
  }

  /** The time that its rates cover. It is shorter if the account has only just become active. */
  windowSeconds(now: number): number {
    return Math.max(now - (this.#marks[0]?.at ?? now), MARK_INTERVAL_MS) / 1000
  }

  /** The usage per second over the last few seconds. */
  rates(now: number): Usage {
    const seconds = this.windowSeconds(now)
    const { requests, refused, bytesIn, bytesOut, costMs } = this.#recent()
    return {
      requests: requests / seconds,
      refused: refused / seconds,
      bytesIn: bytesIn / seconds,
      bytesOut: bytesOut / seconds,
      costMs: costMs / seconds,
    }
  }

  /** Returns false if the account has become idle. */
  mark(now: number): boolean {
    const totals = this.#totals()
    if (this.#marks.push({ at: now, totals }) > MAX_MARKS) this.#marks.shift()
    const { requests, bytesIn, bytesOut, costMs } = this.#recent()
    if (this.#marks.length < MAX_MARKS || requests + bytesIn + bytesOut + costMs > 0) return true
    this.#marks = []
    this.#idleTotals = totals
    return false
  }

  /** Adds the recent usage of a closed connection to this group. */
  absorb(closed: ClientAccount): void {
    const { requests, refused, bytesIn, bytesOut, costMs } = closed.#recent()
    // Starting when the connection's window did keeps the first one's rates unchanged.
    if (this.#marks.length === 0) this.#activate(closed.#marks[0]?.at ?? this.#host.clock.now())
    this.api = closed.api
    this.requests += requests
    this.refused += refused
    this.costMs += costMs
    this.#groupBytesIn += bytesIn
    this.#groupBytesOut += bytesOut
    closed.group = this
  }

  #totals(): Usage {
    const { requests, refused, costMs, socket } = this
    const bytesIn = socket?.bytesRead ?? this.#groupBytesIn
    return { requests, refused, costMs, bytesIn, bytesOut: socket?.bytesWritten ?? this.#groupBytesOut }
  }

  #recent(): Usage {
    const before = this.#marks[0]?.totals
    if (before === undefined) return NO_USAGE
    const now = this.#totals()
    return {
      requests: now.requests - before.requests,
      refused: now.refused - before.refused,
      bytesIn: Math.max(0, now.bytesIn - before.bytesIn),
      // A socket forgets the bytes that it could not send.
      bytesOut: Math.max(0, now.bytesOut - before.bytesOut),
      costMs: now.costMs - before.costMs,
    }
  }
}

/**
 * The accounts of a port's connections. A script that connects for each request would never be seen, so closed
 * connections stay for a few seconds, in groups. The timer runs only while some account is active.
 */
export class ClientAccounts {
  readonly #clock: Clock
  readonly #host: AccountHost
  readonly #open = new Map<number, ClientAccount>()
  readonly #groups = new Map<string, ClientAccount>()
  readonly #active = new Set<ClientAccount>()
  #timer: Timer | undefined

  /** @param isGated true if callers from other machines need a certificate or a login */
  constructor(clock: Clock, isGated = false) {
    this.#clock = clock
    this.#host = { clock, isGated, activate: (account) => this.#activate(account) }
  }

  /** The open connections, and the groups of closed ones. */
  all(): ClientAccount[] {
    return [...this.#open.values(), ...this.#groups.values()]
  }

  open(socket: AccountSocket, dismiss?: () => void): ClientAccount {
    const ip = ipOf(socket)
    const account = new ClientAccount(
      `${ip}:${socket.remotePort}`,
      socket,
      this.#clock.now(),
      this.#host,
      dismiss,
    )
    this.#open.set(account.number, account)
    socket.once('close', () => this.#closed(account, ip))
    return account
  }

  /** Returns the open connection with this number. */
  find(number: number): ClientAccount | undefined {
    return this.#open.get(number)
  }

  #closed(account: ClientAccount, ip: string): void {
    this.#open.delete(account.number)
    if (!this.#active.delete(account) || account.requests === 0 || account.api === 'other') return
    const { user, name } = account
    const key = `${ip}\n${user}\n${name}`
    let group = this.#groups.get(key)
    if (group === undefined) {
      if (this.#groups.size >= MAX_CLOSED_GROUPS) return
      group = new ClientAccount(ip, undefined, account.openedAt, this.#host)
      this.#groups.set(key, Object.assign(group, { user, name }))
    }
    group.absorb(account)
  }

  #activate(account: ClientAccount): void {
    this.#active.add(account)
    this.#timer ??= this.#clock.after(MARK_INTERVAL_MS, this.#mark)
  }

  readonly #mark = (): void => {
    const now = this.#clock.now()
    for (const account of this.#active) if (!account.mark(now)) this.#active.delete(account)
    for (const [key, group] of this.#groups) if (!this.#active.has(group)) this.#groups.delete(key)
    this.#timer = this.#active.size > 0 ? this.#clock.after(MARK_INTERVAL_MS, this.#mark) : undefined
  }
}

let lastConnection = 0

/** Returns a new value for `Caller.connection`. */
export function nextConnectionNumber(): number {
  return ++lastConnection
}

function ipOf({ remoteAddress = '' }: AccountSocket): string {
  // A dual-stack listener reports IPv4 addresses as IPv6.
  const ip = remoteAddress.replace(/^::ffff:(?=\d+\.)/, '')
  return ip.includes(':') ? `[${ip}]` : ip
}

function nameIn(headers: Pick<Headers, 'get'>): string {
  const encoded = headers.get(CLIENT_NAME_HEADER)
  let name = encoded ?? headers.get('user-agent') ?? ''
  try {
    if (encoded !== undefined) name = decodeURIComponent(encoded)
  } catch {
    // Written by hand, without encoding.
  }
  return Array.from(name.slice(0, 2 * MAX_CLIENT_NAME_LENGTH))
    .slice(0, MAX_CLIENT_NAME_LENGTH)
    .join('')
    .replace(/[\p{Cc}\p{Cs}\p{Bidi_Control}\u2028\u2029]/gu, ' ')
}
