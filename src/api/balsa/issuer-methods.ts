import { createHash } from 'node:crypto'
import { nameOf, refusedToken } from '../../kv/access/identity.ts'
import type { NodeId } from '../../raft/types.ts'
import type { Replica } from '../../replica/replica.ts'
import type { Callers } from '../../requests/callers.ts'
import { type ExternalTokens, issuerOf } from '../../requests/issuers/external-tokens.ts'
import { explainBinding } from '../../requests/issuers/rules.ts'
import type { PeerChannels } from '../../requests/peer-channels.ts'
import type { Method } from '../../requests/request.ts'
import {
  claimsIn,
  explainTokenRequest,
  type ExplainTokenRequest,
  fetchedKeys,
  type FetchedKeys,
  issuerKeysRequest,
  type IssuerKeysRequest,
  tokenReport,
  type TokenReport,
} from '../../wire/access/issuers.ts'
import { explainTokenMethod, issuerKeysMethod } from '../../wire/services.ts'
import { operatorMethod } from './operator-method.ts'

const PEER_TIMEOUT_MS = 1000

const NOT_A_TOKEN = refusedToken('this is not a JSON Web Token, which has three parts separated by dots')

/** `Cluster.ExplainToken`. It runs on the leader, whose verdict counts for writes, and takes the path of a login. */
export function explainTokenAtLeader(
  replica: Replica,
  externalTokens: ExternalTokens,
  callers: Pick<Callers, 'userOf'>,
): Method<ExplainTokenRequest, TokenReport> {
  const codecs = { path: explainTokenMethod.path, request: explainTokenRequest, response: tokenReport }
  return operatorMethod(replica, codecs, async ({ token }: ExplainTokenRequest): Promise<TokenReport> => {
    const authorization = `Bearer ${token}`
    const hash = createHash('sha256').update(authorization).digest('base64')
    // `Callers` skips issuers while there are no users, but an operator may want to try the bindings first.
    const external = await externalTokens.identityOf(authorization, hash)
    const identity = external ?? (await callers.userOf({ authorization })) ?? NOT_A_TOKEN
    const { accessControl } = replica
    const claims = claimsIn(token) ?? {}
    const issuer = issuerOf(claims, accessControl.table.issuers)
    const common = {
      issuer: issuer?.name ?? '',
      identity: nameOf(identity) ?? '',
      enforced: accessControl.enabled,
    }
    if (typeof identity !== 'string') {
      const { code, message } = identity.refusal
      const refusal =
        external || identity === NOT_A_TOKEN
          ? message
          : `this is not a JSON Web Token. As one from \`balsa user token\`, ${message}`
      return { ...common, refusal, undecided: code === 'UNAVAILABLE', roles: [], bindings: [] }
    }
    return {
      ...common,
      refusal: '',
      undecided: false,
      roles: accessControl.rolesOf(identity) ?? [],
      bindings: issuer?.bindings.map((each) => explainBinding(claims, each)) ?? [],
    }
  })
}

/** `Raft.IssuerKeys`, for the peer port. */
export function localIssuerKeys({ keyRing }: ExternalTokens): Method<IssuerKeysRequest, FetchedKeys> {
  return {
    path: issuerKeysMethod.path,
    request: issuerKeysRequest,
    response: fetchedKeys,
    kind: 'other',
    class: 'probe',
    execute: (request) =>
      request.succeed(keyRing.find(request.body.source)?.latest ?? { jwks: '', fetchedAtMs: 0 }),
  }
}

/** Skips the peers that are down or have no keys. */
export async function issuerKeysOfPeers(
  channels: Pick<PeerChannels, 'invoke'>,
  peers: readonly NodeId[],
  source: string,
): Promise<FetchedKeys[]> {
  const results = await Promise.allSettled(
    peers.map((id) => channels.invoke(issuerKeysMethod, { source }, id, PEER_TIMEOUT_MS)),
  )
  return results.flatMap((result) =>
    result.status === 'fulfilled' && result.value.jwks !== '' ? result.value : [],
  )
}
