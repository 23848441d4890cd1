import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { healthOf } from '../../../src/api/balsa/cluster-service.ts'
import { conditionOf } from '../../../src/overview.ts'

describe("the health in a node's status", () => {
  const view = { leader: 'n2', memory: undefined, notServing: undefined, peers: [] }

  it('is "serving" for a node that knows the leader', () => {
    assert.equal(healthOf(view, undefined), 'serving')
  })

  it('is not "serving" while the node refuses to serve its state', () => {
    const health = healthOf({ ...view, notServing: "n1 does not have the cluster's data yet" }, undefined)
    assert.equal(health, "connected, but n1 does not have the cluster's data yet")
    assert.equal(conditionOf({ reachable: true, health }), 'connected')
  })
})
