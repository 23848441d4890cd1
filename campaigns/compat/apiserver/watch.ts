import assert from 'node:assert/strict'
import type { IncomingMessage } from 'node:http'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import type { History, Write } from './history.ts'
import type { ApiObject, KubeApiServer } from './server.ts'

const RESUME_MS = 500

/** Records a collection's events. It resumes after its last event, and never lists again, which would hide a gap. */
export class Watch implements Disposable {
  hasEnded = false
  #version = ''
  #response: IncomingMessage | undefined
  #isClosed = false

  static async open(server: KubeApiServer, collection: string, history: History): Promise<Watch> {
    const { status, body } = await server.call('GET', collection)
    assert.equal(status, 200, body)
    const watch = new Watch()
    watch.#version = (JSON.parse(body) as ApiObject).metadata.resourceVersion
    void watch.#run(server, collection, history)
    return watch
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    this.#response?.destroy()
  }

  async #run(server: KubeApiServer, collection: string, history: History): Promise<void> {
    while (!this.#isClosed) {
      try {
        this.#response = await server.open('GET', `${collection}?watch=true&resourceVersion=${this.#version}`)
        if (this.#response.statusCode === 200) await this.#record(this.#response, history)
        this.#response.destroy()
      } catch {
        // A broken connection ends the watch like any other cause.
      }
      this.hasEnded = true
      await sleep(RESUME_MS)
    }
  }

  async #record(input: IncomingMessage, history: History): Promise<void> {
    for await (const line of createInterface({ input })) {
      const { type, object } = JSON.parse(line) as { type: Write | 'ERROR'; object: ApiObject }
      // The server closes the response after an error.
      if (type === 'ERROR') continue
      this.#version = object.metadata.resourceVersion
      history.watched(object.metadata.name, type, performance.now())
    }
  }
}
