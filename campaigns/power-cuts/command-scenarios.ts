import assert from 'node:assert/strict'
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { runBalsa } from '../../bench/command.ts'
import { balsa } from '../../test/cli/support/balsa.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { LoopDisk } from './loop-disk.ts'
import { type Machine, Rack } from './rack.ts'
import { AFTER_SUCCESS, interrupt, type Scenario, type ScenarioRun } from './scenario.ts'
import { Tracer } from './tracer.ts'

/** Picks the call at which a command is killed. The last cut of each scenario waits for it to report success. */
function nthOf({ cuts, rng }: ScenarioRun, cut: number, calls: number): number {
  return cut === cuts - 1 ? Infinity : 1 + rng.below(calls)
}

/** Starts a single node, and writes to it. */
async function fill(rack: Rack): Promise<Machine> {
  rack.powerOn()
  await rack.untilReady()
  await rack.startWriting(4096)
  await rack.moreWrites(100)
  await rack.stopWriting()
  return rack.machines[0]!
}

/** A backup file is whole if it exists, and exists if it was reported. */
const duringBackup: Scenario = async (run) => {
  using target = new LoopDisk(run.type)
  await using rack = await Rack.create(run.type, 1)
  const { node } = await fill(rack)
  using tracer = new Tracer()
  for (let cut = 0; cut < run.cuts; cut++) {
    const file = join(target.path, `${cut}.balsa`)
    const call = await interrupt(tracer, nthOf(run, cut, 4), [
      'backup',
      file,
      '--endpoints',
      node.clientAddress,
    ])
    await target.cutPower()
    run.counted(call)
    if (call === AFTER_SUCCESS || existsSync(file)) await runBalsa(['backup', 'verify', file])
  }
}

/** A directory is complete if the restore was reported. Otherwise it is that, or one on which no node starts. */
const duringRestore: Scenario = async (run) => {
  await using rack = await Rack.create(run.type, 1)
  const machine = await fill(rack)
  const { dataDir, disk, node, tracer } = machine
  const file = join(temporaryDirectory(), 'backup')
  await runBalsa(['backup', file, '--endpoints', node.clientAddress])
  const restore = [
    'restore',
    file,
    '--node',
    'n1',
    '--members',
    'n1',
    '--data',
    dataDir,
    '--cluster-name',
    'new',
  ]
  // A restore that got nowhere leaves an empty directory, which is not the restored cluster either.
  rack.flags = { '--cluster-name': 'new', '--bootstrap': 'off' }
  for (let cut = 0; cut < run.cuts; cut++) {
    if (node.running) await node.kill()
    rmSync(dataDir, { recursive: true })
    disk.sync()
    const call = await interrupt(tracer, nthOf(run, cut, 60), restore)
    await rack.cut([machine])
    run.counted(call)
    rack.powerOn()
    const hasStarted = await rack.untilReady().then(
      () => true,
      async (error: unknown) => {
        if (node.running || call === AFTER_SUCCESS) throw error
        assert.ok([2, 7].includes((await node.ended).code!), node.log.slice(-2000))
        return false
      },
    )
    if (hasStarted) await rack.verify()
  }
  run.verified(rack.acknowledged)
}

/** A forced recovery that was interrupted can be run again, and keeps every write of its node. */
const duringRecovery: Scenario = async (run) => {
  await using rack = await Rack.create(run.type, 1)
  for (let cut = 0; cut < run.cuts; cut++) {
    const machine = await fill(rack)
    await rack.cut([machine])
    const recover = ['recover', '--data', machine.dataDir, '--force-new-cluster', '--yes']
    const call = await interrupt(machine.tracer, nthOf(run, cut, 110), recover)
    await rack.cut([machine])
    run.counted(call)
    if (call !== AFTER_SUCCESS) {
      const again = await balsa(...recover)
      assert.equal(again.exitCode, 0, again.errors + again.text)
    }
    rack.powerOn()
    await rack.untilReady()
    await rack.verify()
  }
  run.verified(rack.acknowledged)
}

export const COMMAND_SCENARIOS: Readonly<Record<string, Scenario>> = {
  backup: duringBackup,
  restore: duringRestore,
  recovery: duringRecovery,
}
