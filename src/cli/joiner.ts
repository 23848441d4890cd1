import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'
import { requestMembers, type Member, type MemberChange } from '../client/members.ts'
import { type Connector, grpcConnector } from '../client/runtime.ts'
import { type Login, loginHeaders } from '../client/credentials.ts'
import type { NodeConfig } from '../config/config.ts'
import { withPort } from '../config/address.ts'
import { ConfigurationError, NotReadyError, UnavailableError } from '../errors.ts'
import { systemClock } from '../clock.ts'
import { loadJoinCredentials } from '../server/certificates.ts'
import type { RunningNode } from '../server/node.ts'
import { type ClusterToJoin, clusterToJoin } from '../storage/identity.ts'

type Request = Parameters<typeof requestMembers>[2]

/** Timeout for one request, in milliseconds. */
const REQUEST_TIMEOUT_MS = 5000

/** Interval between retries of a refused request, in milliseconds. */
const RETRY_MS = 500

/**
 * How long a new node keeps trying to reach the cluster, in milliseconds. The members may be starting or electing a
 * leader.
 */
const DISCOVERY_TIMEOUT_MS = 30_000

/** Joins a new node to a cluster: first as a learner, then as a voter once it has caught up. */
export class Joiner {
  readonly #config: NodeConfig
  readonly #logger: Logger
  readonly #login: Login | undefined
  #credentials: Awaited<ReturnType<typeof loadJoinCredentials>>
  #connector: Connector | undefined
  /** Client addresses of the members, starting with the configured one. */
  #endpoints: readonly string[]
  #stopped = false

  /**
   * @param address the client address of any member
   * @param login a user with the root role, if access control is on
   */
  constructor(address: string, config: NodeConfig, logger: Logger, login: Login | undefined) {
    this.#login = login
    this.#config = config
    this.#logger = logger
    this.#endpoints = [address]
  }

  /**
   * Fetches a description of the cluster. Throws NotReadyError if it is unreachable, or ConfigurationError if the
   * address does not belong to a cluster.
   */
  readonly cluster = async (): Promise<ClusterToJoin> => {
    const deadline = performance.now() + DISCOVERY_TIMEOUT_MS
    let lastLogged = ''
    for (;;) {
      try {
        return clusterToJoin(await this.#requestMembers())
      } catch (error) {
        const reason = error instanceof Error ? error.message : String(error)
        const isTransient = error instanceof UnavailableError
        if (!isTransient || this.#stopped || performance.now() >= deadline) {
          const message = `Cannot join the cluster: ${reason}. Check --join, or try again later.`
          throw isTransient
            ? new NotReadyError(message, { cause: error })
            : new ConfigurationError(message, { cause: error })
        }
        if (reason !== lastLogged) this.#logger.info({ reason }, 'the cluster to join is not available yet')
        lastLogged = reason
      }
      await sleep(RETRY_MS)
    }
  }

  /**
   * Makes the node a member. Retries temporary refusals until `stop` is called. Throws ConfigurationError if the node
   * cannot join.
   */
  async join(
    node: Pick<RunningNode, 'clientAddress' | 'featureLevel' | 'incarnation' | 'isNew' | 'peerAddress'>,
  ): Promise<void> {
    const { id, joinAs } = this.#config
    if (node.isNew) {
      await this.#change('learner', {
        incarnation: node.incarnation,
        featureLevel: node.featureLevel,
        peerAddress: withPort(this.#config.peerAdvertise, node.peerAddress),
        clientAddress: withPort(this.#config.advertise, node.clientAddress),
      })
      this.#logger.info('this node has joined the cluster as a learner')
    } else {
      // The configured member may be gone by now, or belong to a cluster that this node has left.
      this.#endpoints = [node.clientAddress, ...this.#endpoints]
    }
    if (joinAs === 'learner' || (await this.#isVoter())) return
    const members = await this.#change('voter')
    if (members?.some((member) => member.id === id && member.voter))
      this.#logger.info('this node is now a voter')
  }

  /** True if this node is already a voter. Unlike a membership change, this check requires no permissions. */
  async #isVoter(): Promise<boolean> {
    const members = await this.#requestMembers().then(
      (response) => response.members,
      () => [],
    )
    return members.some(({ id, voter }) => id === this.#config.id && voter)
  }

  stop(): void {
    this.#stopped = true
    this.#credentials?.close()
  }

  async #change(
    action: MemberChange['action'],
    contact = { incarnation: 0, featureLevel: 0, peerAddress: '', clientAddress: '' },
  ): Promise<readonly Member[] | undefined> {
    const changes = [{ action, id: this.#config.id, ...contact }]
    let lastLogged = ''
    while (!this.#stopped) {
      try {
        return (await this.#requestMembers(changes)).members
      } catch (error) {
        if (!(error instanceof UnavailableError))
          throw new ConfigurationError((error as Error).message, { cause: error })
        if (error.message !== lastLogged)
          this.#logger.info({ reason: error.message }, `this node is not a ${action} yet`)
        lastLogged = error.message
        // This node cannot know that it was removed, but another one can, so rotate the endpoints.
        const [tried, ...others] = this.#endpoints
        this.#endpoints = [...others, tried!]
      }
      await sleep(RETRY_MS)
    }
    return undefined
  }

  async #connect(): Promise<Connector> {
    this.#credentials = await loadJoinCredentials(this.#config, {
      clock: systemClock(),
      logger: this.#logger,
    })
    return grpcConnector(this.#credentials, loginHeaders(this.#login))
  }

  async #requestMembers(changes: Request['changes'] = []): ReturnType<typeof requestMembers> {
    this.#connector ??= await this.#connect()
    const response = await requestMembers(
      this.#connector,
      this.#endpoints,
      { changes, force: false },
      REQUEST_TIMEOUT_MS,
    )
    const others = response.members.filter(({ id }) => id !== this.#config.id)
    const known = others.map(({ clientAddress }) => clientAddress).filter((address) => address !== '')
    this.#endpoints = [...new Set([...this.#endpoints, ...known])]
    return response
  }
}
