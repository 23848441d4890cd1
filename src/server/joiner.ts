import type { Logger } from 'pino'
import type { KnownMembers } from '../wire/hello.ts'
import { type Member, requestMembers } from '../client/members.ts'
import type { Connector } from '../client/runtime.ts'
import { type Clock, sleep } from '../clock.ts'
import { localAddressOf, withPort } from '../config/address.ts'
import { foundsOrJoins, type NodeConfig } from '../config/config.ts'
import {
  ConfigurationError,
  isRateLimited,
  NotReadyError,
  PermissionDeniedError,
  UnauthenticatedError,
  UnavailableError,
} from '../errors.ts'
import type { Standing } from '../replica/replica.ts'
import { type ClusterToJoin, clusterToJoin, type DirectoryIdentity } from '../storage/identity.ts'
import { memberChange, type MemberChangeRequest, type MembersResponse } from '../wire/members.ts'

/** The timeout of a request, in election timeouts. A membership change may have to wait for an earlier one. */
const LOOKUP_TIMEOUTS = 2
const CHANGE_TIMEOUTS = 5

/** How long an empty founder that is connected to the leader waits for the other founders, in election timeouts. */
const FORMATION_TIMEOUTS = 5

/** The interval between attempts, in milliseconds. */
const RETRY_MS = 500

/** The interval after a refusal that needs an operator, in milliseconds. A wrong password costs the leader a hash. */
const SLOW_RETRY_MS = 5000

/** How long a node with only `--join` tries to reach the cluster, which may be electing a leader, in milliseconds. */
const DISCOVERY_TIMEOUT_MS = 30_000

const LIST = Object.freeze({ changes: [], force: false })

export interface JoinerDeps {
  /** Sends requests as a user with the root role, if access control is on. */
  readonly connector: Pick<Connector, 'askMembers' | 'status'>
  readonly clock: Clock
  readonly logger: Pick<Logger, 'info' | 'warn'>
}

/** A running node, as its joiner sees it. */
export interface JoiningNode {
  readonly clientAddress: string
  readonly peerAddress: string
  readonly featureLevel: number
  standing(): Standing
  /** Lets these members connect, if they are newer than those in its log. */
  learnMembers(members: KnownMembers): void
}

/** What one attempt to join passes on to the next. */
interface JoinProgress {
  mustAdd: boolean
  awaitsVote: boolean
  /** When this empty node first saw that the cluster runs without it. */
  leftOutSince?: number
}

/**
 * Makes a node with `--join` a member: it finds the cluster, and asks to become a learner and then a voter. It only
 * asks. The leader decides what is safe; see `MemberChanges`.
 */
export class Joiner {
  readonly #config: NodeConfig
  readonly #deps: JoinerDeps
  /** The configured client addresses, and those that the cluster has reported. */
  #endpoints: readonly string[]
  #hasSeenCluster = false
  /** What has been logged since the last success, so that a long wait does not fill the log. */
  readonly #logged = new Set<string>()
  #stopped = false

  constructor(config: NodeConfig, deps: JoinerDeps) {
    this.#config = config
    this.#deps = deps
    this.#endpoints = config.join!.split(',')
  }

  /**
   * Resolves to the cluster that a node without data must join, or to undefined if it must found one.
   *
   * @param unused the identity from an earlier start, if the directory has not been written to since
   * @throws NotReadyError if a node with only `--join` cannot reach the cluster in time
   * @throws ConfigurationError if, for such a node, the address does not belong to a cluster
   */
  readonly findCluster = async (unused?: DirectoryIdentity): Promise<ClusterToJoin | undefined> => {
    const { bootstrap, isFounder } = this.#config
    const deadline = this.#deps.clock.now() + DISCOVERY_TIMEOUT_MS
    // A founder's directory was created while founding was allowed, and may finish the job.
    const mayFound = unused === undefined ? bootstrap && isFounder === true : unused.joined === undefined
    for (;;) {
      const mayExist = mayFound && unused === undefined ? this.#findTraces() : undefined
      const found = await this.#lookUp()
      if (!(found instanceof Error)) return clusterToJoin(found)
      const traces = await mayExist
      if (mayFound && traces === undefined && !this.#hasSeenCluster && !this.#stopped) return undefined
      const isTransient = found instanceof UnavailableError || isRateLimited(found)
      const givesUp = !foundsOrJoins(this.#config) && (!isTransient || this.#deps.clock.now() >= deadline)
      if (givesUp || this.#stopped) {
        const message = `Cannot join the cluster: ${found.message}. Check --join, or try again later.`
        throw new (isTransient ? NotReadyError : ConfigurationError)(message, { cause: found })
      }
      const refusal = traces ?? (isFounder && !bootstrap ? '--bootstrap is off' : undefined)
      const note = refusal === undefined ? '' : `, and this node will not found a new one: ${refusal}`
      this.#log('info', `the cluster to join is not available yet${note}`, found.message)
      await this.#sleep()
    }
  }

  /** Resolves to the reason why the other nodes are not a majority with a leader, or to undefined if they are. */
  async checkMajority(): Promise<string | undefined> {
    const found = await this.#lookUp()
    if (found instanceof Error) return found.message
    // A leader that has just lost its majority with this node responds until its election timeout.
    return hasMajorityWithout(this.#config.id, found)
      ? undefined
      : 'too few voters are connected to the leader'
  }

  /** Resolves to true once the other nodes are a majority with a leader, or to false if `stop` is called first. */
  async awaitMajority(): Promise<boolean> {
    while (!this.#stopped) {
      const reason = await this.checkMajority()
      if (reason === undefined) return !this.#stopped
      const message = 'the damaged data stays in place until the other nodes have a leader: if they are lost'
      this.#log('warn', `${message}, restore a backup or see \`balsa help recover\``, reason)
      await this.#sleep()
    }
    return false
  }

  /**
   * Makes the node a member and, with self-repair, keeps it one until it stops.
   *
   * @returns `restart` if the node is empty and was set up for a cluster other than the one that is running
   * @throws ConfigurationError if the node cannot join. With self-repair, it keeps trying instead.
   */
  async join(node: JoiningNode): Promise<'restart' | undefined> {
    const { electionMs, removeAfterMs, selfRepair } = this.#config
    const { clock } = this.#deps
    const isNew = node.standing().isEmpty && node.standing().identity.joined !== undefined
    const attempt: JoinProgress = { mustAdd: isNew, awaitsVote: false }
    if (!isNew) {
      // The configured member may be gone by now, or belong to a cluster that this node has left.
      if (!foundsOrJoins(this.#config))
        this.#endpoints = [localAddressOf(node.clientAddress), ...this.#endpoints]
      else await this.#sleep(electionMs)
    }
    // A node that an operator has just removed must not come straight back, so only a start has no grace period.
    let outsideSince = -Infinity
    for (; !this.#stopped && !node.standing().isStopping; await this.#sleep()) {
      if (clock.now() - outsideSince < removeAfterMs) {
        if (this.#isInPlace(node.standing())) outsideSince = clock.now()
        continue
      }
      try {
        const outcome = await this.#attempt(node, attempt)
        if (outcome === 'restart') return outcome
        if (outcome === 'waiting') continue
        if (!selfRepair) return undefined
        this.#logged.clear()
        outsideSince = clock.now()
      } catch (error) {
        const { message } = error as Error
        const isTransient = error instanceof UnavailableError || isRateLimited(error)
        if (!isTransient && !selfRepair) throw new ConfigurationError(message, { cause: error })
        this.#log(isTransient ? 'info' : 'warn', `this node is not a ${this.#config.joinAs} yet`, message)
        if (!isTransient) await this.#sleep(SLOW_RETRY_MS)
        // This node cannot know that it was removed, but another one can, so rotate the endpoints.
        const [tried, ...others] = this.#endpoints
        this.#endpoints = [...others, tried!]
      }
    }
    return undefined
  }

  stop(): void {
    this.#stopped = true
  }

  #isInPlace({ hasLeader, role }: Standing): boolean {
    return hasLeader && (role === 'voter' || role === this.#config.joinAs)
  }

  async #attempt(node: JoiningNode, attempt: JoinProgress): Promise<'done' | 'restart' | 'waiting'> {
    const { advertise, electionMs, id, joinAs, peerAdvertise, selfRepair } = this.#config
    const { clock, logger } = this.#deps
    const cluster = foundsOrJoins(this.#config) ? await this.#lookUp() : await this.#request([])
    const { configurationIndex, hasLeader, identity, isEmpty, lineage } = node.standing()
    if (cluster instanceof Error) {
      // A node without a leader already says so, and so does a founder that waits for the others.
      if (cluster instanceof UnavailableError) return 'waiting'
      throw cluster
    }
    const ownIn = ({ members }: MembersResponse): Member | undefined => members.find((each) => each.id === id)
    let own = ownIn(cluster)
    const isSameCluster = Buffer.compare(cluster.clusterId, identity.clusterId) === 0
    if (isEmpty && foundsOrJoins(this.#config) && (!isSameCluster || identity.joined === undefined)) {
      // The cluster may have only just formed. A founder that restarts to join it gives up its place as a voter.
      const graceMs = isSameCluster && own?.connected ? FORMATION_TIMEOUTS * electionMs : 0
      attempt.leftOutSince ??= clock.now()
      return clock.now() - attempt.leftOutSince > graceMs ? 'restart' : 'waiting'
    }
    if (!isSameCluster || lineage.compare(cluster.lineage) === 'different') {
      throw new Error(
        "this node's data belongs to a different cluster than the one at --join. If that one was recovered, " +
          'restored or installed anew, stop this node, move its data directory away, and start it again',
      )
    }
    // Every leader has all committed entries. Joining this one would overwrite what may be their only copy.
    if ((cluster.configurationIndex ?? Infinity) < configurationIndex) {
      throw new UnavailableError(
        'the leader at --join lacks membership changes that this node knows of. Unless it is about to step down, ' +
          'its nodes run on older copies of their data directories: stop them, and see `balsa help recover`',
      )
    }
    if (selfRepair ? !(own?.connected && hasLeader) : attempt.mustAdd) {
      // It must reach the leader, which may have joined after this directory was last used.
      const addresses = cluster.members.filter(({ peerAddress }) => peerAddress !== '')
      node.learnMembers({ index: cluster.configurationIndex ?? 0, addresses })
      const change = memberChange(selfRepair ? 'join' : 'learner', id, {
        incarnation: identity.incarnation,
        featureLevel: node.featureLevel,
        peerAddress: withPort(peerAdvertise, node.peerAddress),
        clientAddress: withPort(advertise, node.clientAddress),
      })
      own = ownIn(await this.#request([change]))
      attempt.mustAdd = false
      if (own?.voter === false && !own.connected)
        this.#log('info', 'this node has joined the cluster as a learner')
    }
    if (joinAs === 'voter' && !own?.voter) {
      // The promotion may succeed although its response is lost, and then the next attempt reports it.
      attempt.awaitsVote = true
      own = ownIn(await this.#request([memberChange('voter', id)]))
    }
    if (attempt.awaitsVote && own?.voter) logger.info('this node is now a voter')
    attempt.awaitsVote = false
    return 'done'
  }

  /** Asks all endpoints concurrently, since some may be silent. Resolves to the first response, or to an error. */
  async #lookUp(): Promise<MembersResponse | Error> {
    const timeoutMs = Math.max(2000, LOOKUP_TIMEOUTS * this.#config.electionMs)
    const requests = this.#endpoints.map(async (endpoint) => {
      return { endpoint, response: await this.#deps.connector.askMembers(endpoint, LIST, timeoutMs) }
    })
    try {
      const { endpoint, response } = await Promise.any(requests)
      this.#endpoints = [endpoint, ...this.#endpoints]
      return this.#learn(response)
    } catch (error) {
      const errors = (error as AggregateError).errors as Error[]
      return errors.find((each) => !(each instanceof UnavailableError)) ?? errors[0]!
    }
  }

  /** Describes why a cluster may exist although it has no leader. Undefined if every node is empty or silent. */
  async #findTraces(): Promise<string | undefined> {
    const timeoutMs = Math.max(2000, LOOKUP_TIMEOUTS * this.#config.electionMs)
    const traces = this.#endpoints.map((endpoint) =>
      this.#deps.connector.status(endpoint, timeoutMs).then(
        ({ id, term }) => (term > 0 ? `${id} has data` : undefined),
        (error: Error) => (error instanceof UnavailableError ? undefined : error.message),
      ),
    )
    return (await Promise.all(traces)).find((trace) => trace !== undefined)
  }

  async #request(changes: readonly MemberChangeRequest[]): Promise<MembersResponse> {
    const timeoutMs = Math.max(5000, CHANGE_TIMEOUTS * this.#config.electionMs)
    const request = { changes, force: false }
    try {
      return this.#learn(await requestMembers(this.#deps.connector, this.#endpoints, request, timeoutMs))
    } catch (error) {
      throw withRemedy(error as Error, this.#config.id)
    }
  }

  #learn(response: MembersResponse): MembersResponse {
    const others = response.members.filter(({ id }) => id !== this.#config.id)
    const known = others.map(({ clientAddress }) => clientAddress).filter((address) => address !== '')
    this.#endpoints = [...new Set([...this.#endpoints, ...known])]
    this.#hasSeenCluster = true
    return response
  }

  #log(level: 'info' | 'warn', message: string, reason?: string): void {
    // Each endpoint gives the same reason under its own address, and terms and entry counts keep changing.
    const key = message + (reason ?? '').replace(/\S+:\d+|\b\d+/g, '')
    if (!this.#logged.has(key)) this.#deps.logger[level]({ reason }, message)
    this.#logged.add(key)
  }

  #sleep(milliseconds = RETRY_MS): Promise<void> {
    return sleep(this.#deps.clock, milliseconds)
  }
}

function hasMajorityWithout(self: string, { members }: MembersResponse): boolean {
  const voters = members.filter(({ voter }) => voter)
  return 2 * voters.filter(({ id, connected }) => connected && id !== self).length > voters.length
}

/** Adds the remedy to a refusal that needs an operator. */
function withRemedy(error: Error, id: string): Error {
  if (error instanceof UnauthenticatedError || error instanceof PermissionDeniedError) {
    const remedy = 'Restart this node with BALSA_USER or BALSA_TOKEN for a user with the root role'
    return new Error(`${error.message}. ${remedy}, or pass its login to startNode()`, { cause: error })
  }
  // The wording of releases without self-repair.
  if (!error.message.includes('"join" is not a change of members')) return error
  const remedy = `transfer leadership to an upgraded node or, for a new disk, run: balsa members replace ${id}`
  return new Error(`the leader's release does not support self-repair: ${remedy}`, { cause: error })
}
