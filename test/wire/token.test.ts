import assert from 'node:assert/strict'
import { createHmac } from 'node:crypto'
import { describe, it } from 'node:test'
import { isTokenLease, tokenFor, type TokenUser, verifyToken } from '../../src/wire/token.ts'

const NOW = 1_800_000_000_000
const END = NOW + 60_000
const [annes, bens] = [Buffer.alloc(50, 1), Buffer.alloc(50, 2)]
const STORED = new Map<string, Uint8Array>([
  ['anne', annes],
  ['ben', bens],
  ['certified', Buffer.alloc(0)],
])

const userOf = (token: string, nowMs = NOW, stored = STORED): ReturnType<typeof verifyToken> =>
  verifyToken(token, (name) => stored.get(name), nowMs)

/** Returns the token with one part changed. */
function changed(token: string, part: number, change: (text: string) => string): string {
  return token
    .split('.')
    .map((text, i) => (i === part ? change(text) : text))
    .join('.')
}

describe('a token', () => {
  const token = tokenFor('anne', annes, END)

  it('identifies its user until it expires', () => {
    assert.deepEqual(userOf(token), { name: 'anne', expiresAtMs: END })
    assert.deepEqual(userOf(token, END - 1), { name: 'anne', expiresAtMs: END })
    assert.equal(userOf(token, END), 'expired')
  })

  it('that is renewable lives as long as its lease, which the token does not reveal', () => {
    const renewed = tokenFor('anne', annes, END, true)
    const { lease } = userOf(renewed) as TokenUser
    const later = (held: bigint | undefined, stored = annes) =>
      verifyToken(
        renewed,
        () => stored,
        END + 1,
        (id) => id === held,
      )
    assert.ok(isTokenLease(lease!) && lease! < 2n ** 63n)
    assert.deepEqual(later(lease), { name: 'anne', expiresAtMs: END, lease })
    assert.equal(later(undefined), 'expired')
    assert.equal(later(lease, bens), 'wrong')
    // It cannot be forged from an expiring token.
    assert.equal(userOf(changed(token, 1, (end) => `${end}+`)), 'wrong')
    assert.equal(userOf(changed(renewed, 1, (end) => end.slice(0, -1))), 'wrong')
  })

  it('is invalidated by a password change or by deleting the user', () => {
    assert.equal(userOf(token, NOW, new Map([['anne', Buffer.alloc(50, 3)]])), 'wrong')
    assert.equal(userOf(token, NOW, new Map([['anne', Buffer.alloc(0)]])), 'wrong')
    assert.equal(userOf(token, NOW, new Map()), 'wrong')
    // The error does not reveal that the token was once valid.
    assert.equal(userOf(token, END, new Map()), 'wrong')
  })

  it('is invalid if any part is changed', () => {
    const encoded = (name: string): string => Buffer.from(name).toString('base64url')
    assert.equal(userOf(changed(token, 0, () => encoded('ben'))), 'wrong')
    assert.equal(userOf(changed(token, 1, (seconds) => String(Number(seconds) + 1))), 'wrong')
    assert.equal(userOf(changed(token, 1, (seconds) => `0${seconds}`)), 'wrong')
    const letters = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_'
    // Change each character in turn. The last one has two unused bits, which must be correct too.
    for (let at = 0; at < token.length; at++) {
      const other = letters[(letters.indexOf(token[at]!) + 1) % 64]!
      assert.equal(userOf(token.slice(0, at) + other + token.slice(at + 1)), 'wrong', `character ${at}`)
    }
    for (const text of [
      '',
      '.',
      '..',
      token.slice(1),
      token.slice(0, -1),
      `${token}A`,
      `${token}.`,
      `${token}\n`,
    ])
      assert.equal(userOf(text), 'wrong', text)
  })

  it('cannot be forged for a user without a password', () => {
    assert.throws(() => tokenFor('certified', Buffer.alloc(0), END), RangeError)
    const signed = `${Buffer.from('certified').toString('base64url')}.${END / 1000}`
    const key = createHmac('sha256', '').update('balsa token 1').digest()
    const forged = `${signed}.${createHmac('sha256', key).update(signed).digest('base64url')}`
    assert.equal(userOf(forged), 'wrong')
  })

  it('fits in a header, whatever the user name', () => {
    const name = 'Zoë: . @'
    assert.match(tokenFor(name, annes, END), /^[\w.-]+$/)
    assert.deepEqual(userOf(tokenFor(name, annes, END), NOW, new Map([[name, annes]])), {
      name,
      expiresAtMs: END,
    })
  })
})
