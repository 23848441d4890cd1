import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { AccessControl } from '../../src/kv/access/access-control.ts'
import { applyAccessChange } from '../../src/kv/access/changes.ts'
import { NEWEST_LEVEL } from '../../src/wire/feature-level.ts'
import { OldLevel } from '../../src/kv/old-levels.ts'
import { type Issuer, NO_ISSUER } from '../../src/wire/access/issuers.ts'

const ISSUER: Issuer = { ...NO_ISSUER, name: 'sso', url: 'urn:typo', audience: 'balsa', kubernetes: true }

function isApplied(action: 'bind' | 'setIssuer', fields: Partial<Issuer>, level: number): boolean {
  const before = new AccessControl({ ...AccessControl.NONE.table, issuers: [ISSUER] })
  const issuer = { ...ISSUER, ...fields }
  const change = { action, issuer, user: '', role: '', password: new Uint8Array(), permission: null }
  return applyAccessChange(before, change, level) instanceof AccessControl
}

describe('an entry about an issuer', () => {
  it('changes its URL only from the level that allows it', () => {
    assert.equal(isApplied('setIssuer', { url: 'urn:sso' }, OldLevel.SignedTokens - 1), false)
    assert.equal(isApplied('setIssuer', { url: 'urn:sso' }, OldLevel.SignedTokens), true)
  })

  it('binds an empty prefix that an older leader has accepted', () => {
    const bindings = [{ role: 'root', claims: [{ name: 'sub', value: '', isPrefix: true }] }]
    for (const level of [OldLevel.Issuers, NEWEST_LEVEL]) assert.ok(isApplied('bind', { bindings }, level))
  })
})
