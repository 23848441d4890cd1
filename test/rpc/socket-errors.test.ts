import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { describeSocketError } from '../../src/common/system-errors.ts'

describe('a name that does not resolve', () => {
  it('may be a stopped container, unless it has a domain', () => {
    for (const code of ['ENOTFOUND', 'EAI_AGAIN']) {
      const textFor = (hostname: string) =>
        describeSocketError(Object.assign(new Error(), { code, syscall: 'getaddrinfo', hostname }))
      assert.match(textFor('n1'), /if it is a container, it is stopped/)
      assert.doesNotMatch(textFor('db.example.com'), /container/)
    }
  })
})
