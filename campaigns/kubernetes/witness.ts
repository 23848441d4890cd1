import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Installation, isReady } from './installation.ts'

const NODES = /^balsa(-read)?-\d+$/

/** Checks an installation whose nodes stop and change clusters: there is only one cluster, and it has every write. */
export class Witness implements AsyncDisposable {
  /** The acknowledged writes that the cluster must have, and no others. */
  keys: string[] = []
  readonly #cluster: Installation
  readonly #volumes = new Map<string, string>()
  readonly #splits = new Set<string>()
  readonly #watching: Promise<void>
  #samples = 0
  #writes = 0
  #isStopped = false

  constructor(cluster: Installation) {
    this.#cluster = cluster
    this.#watching = this.#watch()
  }

  async volumeOf(pod: string): Promise<string> {
    if (!this.#volumes.has(pod)) this.#volumes.set(pod, await this.#cluster.volumeOf(pod))
    return this.#volumes.get(pod)!
  }

  /** The id of the cluster that a pod's data belongs to. */
  async clusterOf(pod: string): Promise<string> {
    const identity = readFileSync(join(await this.volumeOf(pod), 'balsa', 'identity'), 'utf8')
    return (JSON.parse(identity.split('\n')[0]!) as { clusterId: string }).clusterId
  }

  /** The pods behind the Services. */
  async readyPods(): Promise<string[]> {
    return (await this.#cluster.pods(NODES)).filter(isReady).map(({ metadata }) => metadata.name)
  }

  async #watch(): Promise<void> {
    while (!this.#isStopped) {
      try {
        await this.#cluster.lab.sleep(1000)
        const pods = await this.readyPods()
        const clusters = await Promise.all(pods.map((pod) => this.clusterOf(pod)))
        if (new Set(clusters).size > 1)
          this.#splits.add(pods.map((pod, i) => `${pod}: ${clusters[i]}`).join())
        this.#samples++
      } catch (error) {
        if ((error as Error).name === 'AbortError') return
        this.#cluster.lab.print(`missed a sample: ${(error as Error).message}`)
      }
    }
  }

  /** Writes a key through each ready pod, and checks that each of them returns exactly the expected keys. */
  async verify(): Promise<void> {
    const pods = await this.readyPods()
    assert.ok(pods.length > 0, 'no pod is ready')
    const own = ['--endpoints', 'localhost:7001']
    for (const pod of pods) {
      const key = `writes/${String(this.#writes++).padStart(4, '0')}`
      await this.#cluster.balsa(pod, 'put', key, pod, ...own)
      this.keys.push(key)
    }
    for (const pod of pods) {
      type Range = { entries: { key: string }[] }
      const { entries } = await this.#cluster.balsa<Range>(pod, 'get', '--prefix', 'writes/', ...own)
      assert.deepEqual({ pod, keys: entries.map(({ key }) => key) }, { pod, keys: this.keys })
    }
    assert.deepEqual([...this.#splits], [], 'two clusters were ready')
    assert.ok(this.#samples > 0, 'the pods were not observed')
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true
    await this.#watching
  }
}
