import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { boundedSubject, claimsProblem, quoteClaim } from '../../src/requests/issuers/claims.ts'
import { matchesBinding } from '../../src/requests/issuers/rules.ts'
import type { Claims } from '../../src/wire/access/issuers.ts'

const problemOf = (typ: string | undefined, claims: Claims = {}) =>
  claimsProblem({ typ }, { aud: 'balsa', sub: 'web', ...claims }, 'balsa', 0)

describe("a token's claims", () => {
  it('are accepted in the shapes of common issuers', () => {
    for (const [typ, claims] of [
      [undefined, { aud: ['balsa'], 'kubernetes.io': { namespace: 'shop' } }],
      [undefined, { at_hash: 'x', nonce: 'x', email_verified: false }],
      ['JWT', { typ: 'Bearer', sid: 'x', scope: 'openid offline_access' }],
      ['JWT', { typ: 'ID' }],
      ['JWT', { idtyp: 'app', token_use: 'access', event_name: 'push', events: ['a'] }],
      ['JOSE', { sub: `spiffe://example.org/${'a'.repeat(2000)}` }],
      ['at+JWT', {}],
      ['application/at+jwt', {}],
      ['id_token+jwt', {}],
    ] as const)
      assert.equal(problemOf(typ, claims), undefined)
  })

  it('are refused unless they are those of a bearer credential', () => {
    for (const typ of [
      'logout+jwt',
      'application/SecEvent+JWT',
      'dpop+jwt',
      'rt+jwt',
      'dc+sd-jwt',
      'token-introspection+jwt',
      'id-jag+jwt',
      'pop',
    ])
      assert.match(problemOf(typ) ?? typ, /not a bearer credential/)
    for (const claims of [
      { events: { 'urn:logout': {} } },
      { cnf: { jkt: 'x' } },
      { htm: 'GET', htu: 'urn:x' },
      { typ: 'Refresh' },
      { typ: 'Offline' },
      { token_use: 'refresh' },
      { token_type: 'refresh_token' },
    ])
      assert.match(problemOf('JWT', claims) ?? JSON.stringify(claims), /not a bearer credential/)
  })

  it('match only the rules that name them', () => {
    const deep = JSON.parse(`${'{"a.a":{},"a":'.repeat(600)}"x"${'}'.repeat(600)}`) as Claims
    for (const [name, value, claims, isMatch] of [
      ['email', 'x', { email: 'x' }, true],
      ['email', 'x', { email: 'x', email_verified: true }, true],
      ['email', 'x', { email: 'x', email_verified: 'true' }, true],
      ['email', 'x', { email: 'x', email_verified: false }, false],
      ['email', 'x', { email: ['x'], email_verified: 'false' }, false],
      ['email', 'x', { email: 'x', email_verified: null }, false],
      ['ext.email', 'x', { ext: { email: 'x', email_verified: false } }, false],
      ['phone_number', '1', { phone_number: '1', phone_number_verified: false }, false],
      ['sub', 'x', { sub: 'x', email_verified: false }, true],
      ['scope', 'b', { scope: 'a b' }, true],
      ['scp', 'b', { scp: 'a  b c' }, true],
      ['scp', 'b', { scp: ['a', 'b'] }, true],
      ['scope', 'a b', { scope: 'a b' }, true],
      ['scope', 'b', { scope: 'a ab' }, false],
      ['groups', 'admins', { groups: 'not admins' }, false],
      ['a.b.c', 'x', { a: { c: 'y' }, 'a.b': { c: 'x' } }, true],
      ['a.b.c', 'x', { a: { b: { c: 'y' } }, 'a.b': { c: 'x' } }, true],
      ['a.b.c', 'x', { a: { c: 'x' }, 'a.b': null }, false],
      [`${'a.'.repeat(599)}a`, 'x', deep, true],
    ] as const) {
      for (const isPrefix of [false, true])
        assert.equal(
          matchesBinding(claims, { role: 'r', claims: [{ name, value, isPrefix }] }),
          isMatch,
          JSON.stringify(claims),
        )
    }
  })

  it('give distinct subjects distinct names of bounded length', () => {
    const long = 'a'.repeat(3000)
    const subjects = [long.slice(0, 255), long, `${long}b`, boundedSubject(long), '😀'.repeat(200)]
    const names = subjects.map(boundedSubject)
    assert.equal(names[0], subjects[0])
    assert.equal(new Set(names).size, subjects.length)
    assert.ok(names.every((name) => name.length <= 256 && name.isWellFormed()))
  })

  it('are escaped and truncated in messages', () => {
    for (const value of [
      '\x1b[2J\n\x1f\u202e',
      'é'.repeat(4000),
      JSON.parse('['.repeat(4500) + ']'.repeat(4500)),
    ])
      assert.match(quoteClaim(value), /^[ -~]{1,203}$/)
  })
})
