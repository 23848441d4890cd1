import { InvalidArgumentError, PermissionDeniedError } from '../common/errors.ts'
import { ANY_USER } from '../kv/access/permissions.ts'
import { unauthenticated, nameOf } from '../kv/access/identity.ts'
import { toError } from '../wire/errors/error-detail.ts'
import { timeOfDay } from '../common/clock.ts'
import { NO_CHANGE } from '../wire/access/access-control.ts'
import { addressesFor } from './addresses.ts'
import { ConsoleStore } from './keys/store.ts'
import type { ConsoleCaller, ConsoleDeps, Methods } from './method.ts'

/** How long a login lasts. */
const LOGIN_MS = 12 * 3600_000

/** Returns the methods that check whether a login is required, log in and log out. */
export function sessionMethods(deps: ConsoleDeps): Methods<'session' | 'login' | 'logout'> {
  const { config, description, replica, callers, clock, signer, router } = deps
  return {
    session(_request, { user, isSecure, pageOrigin }) {
      const { accessControl } = replica
      const { clusterName, version } = description
      const clusterIdentity = Buffer.from(replica.cluster.identity ?? []).toString('hex')
      const hasLeader = replica.status.leader !== undefined
      const node = { node: config.id, clusterName, clusterIdentity, version, hasLeader }
      const addresses = addressesFor(deps, pageOrigin)
      if (!accessControl.enabled) return { ...node, addresses, access: 'open' }
      const refusal = accessControl.refusalOf(user, ANY_USER)
      if (refusal === undefined) return { ...node, addresses, access: 'logged-in', user: nameOf(user) }
      return {
        ...node,
        access: isSecure ? 'logged-out' : 'insecure',
        ...(user !== undefined && { refusal: refusal.message }),
      }
    },

    async login({ user, password }, { isSecure }) {
      if (!isSecure) throw new PermissionDeniedError('logging in requires TLS or a loopback address')
      if (typeof user !== 'string' || typeof password !== 'string')
        throw new InvalidArgumentError('"user" and "password" must be strings')
      // Captured before the check, so that if the password changes in the meantime, the token is invalidated along
      // with the old password.
      const { accessControl } = replica
      const name = await callers.userWith({ name: user, password })
      const stored = name === user ? accessControl.user(user)?.password : undefined
      if (stored === undefined) throw toError(unauthenticated(name), { write: false })
      const expiresAtMs = Math.ceil((timeOfDay(clock) + LOGIN_MS) / 1000) * 1000
      const token = await signer.issue({ name: user, expiresAtMs }, stored)
      if (typeof token !== 'string') throw toError(token, { write: false })
      return { token }
    },

    async logout({ token }, caller) {
      await revokeToken(router, token, caller)
      return {}
    },
  }
}

export async function revokeToken(
  router: ConsoleDeps['router'],
  token: unknown,
  caller: ConsoleCaller,
): Promise<void> {
  if (typeof token !== 'string') throw new InvalidArgumentError('the token must be a string')
  const store = new ConsoleStore(router, 'linearizable')
  await store.write(caller, { type: 'rights', ...NO_CHANGE, action: 'revokeToken', token })
}
