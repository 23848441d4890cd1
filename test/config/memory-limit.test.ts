import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { memoryLimitOf } from '../../src/config/memory-limit.ts'

const MACHINE = 64_000
const UNLIMITED = '9223372036854771712\n'

const V2 = {
  '/proc/self/cgroup': '0::/data.slice/balsa.service\n',
  '/proc/self/mountinfo':
    '22 1 8:1 / / rw - ext4 /dev/sda rw\n30 25 0:27 / /cg rw shared:4 - cgroup2 cgroup2 rw\n',
  '/cg/data.slice/balsa.service/memory.max': 'max\n',
  '/cg/data.slice/balsa.service/memory.high': 'max\n',
}

const V1 = {
  '/proc/self/cgroup': '5:cpu,cpuacct:/other\n4:memory:/docker/abc\n0::/\n',
  '/proc/self/mountinfo':
    '29 25 0:26 / /cg/cpu rw - cgroup cgroup rw,cpu,cpuacct\n30 25 0:27 / /cg/memory rw - cgroup cgroup rw,memory\n',
  '/cg/memory/docker/abc/memory.limit_in_bytes': UNLIMITED,
}

function limitWith(files: Readonly<Record<string, string>>): [number, string] {
  const { bytes, source } = memoryLimitOf((path) => files[path], MACHINE)
  return [bytes, source]
}

describe('the memory limit of a process', () => {
  it("is the machine's memory without cgroups, or if they allow more", () => {
    for (const files of [{}, V1, V2, { ...V2, '/cg/data.slice/memory.max': '65000\n' }])
      assert.deepEqual(limitWith(files), [MACHINE, 'machine'])
  })

  it('is the lowest of its cgroup and the ancestors', () => {
    const own = '/cg/data.slice/balsa.service/memory.max'
    const parent = '/cg/data.slice/memory.max'
    assert.deepEqual(limitWith({ ...V2, [own]: '900\n', [parent]: '500\n' }), [500, parent])
    assert.deepEqual(limitWith({ ...V2, [own]: '400\n', [parent]: '500\n' }), [400, own])
    assert.deepEqual(limitWith({ ...V2, '/cg/memory.high': '300\n' }), [300, '/cg/memory.high'])
  })

  it('is not a reservation', () => {
    const limit = '/cg/memory/docker/abc/memory.limit_in_bytes'
    const files = { ...V1, [limit]: '4000\n', '/cg/memory/docker/abc/memory.soft_limit_in_bytes': '256\n' }
    assert.deepEqual(limitWith(files), [4000, limit])
    assert.deepEqual(limitWith({ ...V2, '/cg/data.slice/memory.low': '256\n' }), [MACHINE, 'machine'])
  })

  it('is found in a container that sees only its own group', () => {
    const mounted = (root: string) => ({
      ...V1,
      '/proc/self/mountinfo': `30 25 0:27 ${root} /c\\040g rw - cgroup cgroup rw,memory\n`,
      '/c g/memory.limit_in_bytes': '700\n',
    })
    for (const root of ['/docker/abc', '/elsewhere'])
      assert.deepEqual(limitWith(mounted(root)), [700, '/c g/memory.limit_in_bytes'])
    const stat = { '/c g/memory.stat': 'cache 1\nhierarchical_memory_limit 600\n' }
    assert.deepEqual(limitWith({ ...mounted('/docker/abc'), ...stat }), [600, '/c g/memory.stat'])
  })
})
