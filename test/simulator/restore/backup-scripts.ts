import assert from 'node:assert/strict'
import type { Job } from '../../../backup/job.ts'
import type { RestoreBackupRequest } from '../../../backup/jobs.ts'
import { AnnealError } from '../../../core/errors.ts'
import { changeBucket, dropBucket } from '../../../server/data/change-bucket.ts'
import type { BucketType } from '../../../storage/rows/stored-bucket.ts'
import type { Script, Stage } from '../consistent/stage.ts'
import { memoryTarget as target } from '../world/memory-target.ts'
import { deleteValue, readValues, savedValue, writeValue } from './restored-keys.ts'

const bucket = 'saved'
/** These are enough for the members to share a restore. */
const keys = Array.from({ length: 48 }, (_, i) => `k${i}`)
/** At this rate, a restore takes about half a minute. */
const slowly = { maxBytesPerSecond: 20 }
const later = 7

/** A cluster whose bucket has a backup. */
class Restores {
  readonly #stage: Stage

  private constructor(stage: Stage) {
    this.#stage = stage
  }

  static async prepare(stage: Stage, type: BucketType): Promise<Restores> {
    const restores = new Restores(stage)
    stage.connect('ABCDE')
    await stage.cluster.sim.settle(changeBucket(stage.node('A'), bucket, { type }))
    await restores.#onKeys((key) => writeValue(stage.node('A'), bucket, key, savedValue, 'all'))
    await restores.ends(stage.node('A').backup.jobs.create({ target }), 'done')
    return restores
  }

  /** Adds `later` to every counter, and takes backup 2. */
  async backUpAgain(): Promise<void> {
    await this.writeAll('A', later)
    await this.ends(this.#stage.node('A').backup.jobs.create({ target }), 'done')
  }

  start(name: string, request: RestoreBackupRequest = {}): Job {
    return this.#stage.node(name).backup.jobs.restore({ target, bucket, ...request })
  }

  /** Starts a slow restore, and waits until it has written some keys and recorded that. */
  async begin(name: string, request: RestoreBackupRequest = {}): Promise<Job> {
    const job = this.start(name, { ...slowly, ...request })
    await this.#stage.cluster.until(
      'keys are written',
      () => job.counts.restored + job.counts.skipped > 10
    )
    await this.#stage.wait(1000)
    return job
  }

  async ends(job: Job, state: Job['state'], reason = /^/) {
    await this.#stage.cluster.until('the job ends', () => job.state !== 'running')
    assert.equal(job.state, state, job.reason ?? 'the job is done')
    assert.match(job.reason ?? '', reason)
    return job.status()
  }

  run(name: string, request: RestoreBackupRequest = {}) {
    return this.ends(this.start(name, request), 'done')
  }

  writeAll(name: string, value: number) {
    return this.#onKeys((key) => writeValue(this.#stage.node(name), bucket, key, value))
  }

  deleteAll(name: string) {
    return this.#onKeys((key) => deleteValue(this.#stage.node(name), bucket, key))
  }

  /** Lets late writes arrive, and then asserts that every key has one of these values. */
  async expect(...allowed: readonly number[]): Promise<void> {
    await this.#stage.repair('ABCDE')
    this.#stage.connect('ABCDE')
    const values = await this.#onKeys((key) => readValues(this.#stage.node('B'), bucket, key))
    const wrong = values.filter((one) => one.length !== 1 || !allowed.includes(one[0] ?? 0))
    assert.deepEqual(wrong, [], `all keys have ${allowed.join(' or ')}`)
  }

  /** Calls `act` when the node first starts a write of a restore. */
  atFirstWrite(name: string, act: () => void): void {
    const { data } = this.#stage.node(name)
    const { set } = data
    data.set = (...call) => {
      data.set = set
      act()
      return data.set(...call)
    }
  }

  cut(name: string): void {
    const { sim } = this.#stage.cluster
    for (const { id } of sim.nodes) sim.network.cut(this.#stage.id(name), id)
  }

  /** Cuts the node off at the moment at which it stores a write, so that no other replica gets it. */
  strandWrite(name: string): void {
    const { local } = this.#stage.node(name).replica
    const { applyWrite } = local
    local.applyWrite = (...call) => {
      local.applyWrite = applyWrite
      this.cut(name)
      return local.applyWrite(...call)
    }
  }

  async heal(): Promise<void> {
    const { sim } = this.#stage.cluster
    sim.network.healAll()
    assert.ok(await sim.untilReady(60_000))
  }

  get pins(): string[] {
    return [...this.#stage.cluster.sim.targetFiles.keys()].filter((path) =>
      path.includes('/locks/')
    )
  }

  #onKeys<T>(request: (key: string) => Promise<T>): Promise<T[]> {
    return this.#stage.cluster.sim.settle(Promise.all(keys.map(request)))
  }
}

function script(
  type: BucketType,
  play: (restores: Restores, stage: Stage) => Promise<void>,
  more: Omit<Script, 'play'> = {}
): Script {
  return {
    ...more,
    hasTimedBallots: true,
    play: async (stage) => play(await Restores.prepare(stage, type), stage)
  }
}

/** The rules of docs/internals/architecture.md#backups. */
export const backupScripts = {
  'a restore that was frozen writes nothing after another has finished': script(
    'lww',
    async (restores, stage) => {
      const first = await restores.begin('A')
      stage.host('A').pause()
      await restores.run('B')
      await restores.writeAll('B', later)
      stage.host('A').resume()
      await restores.ends(first, 'failed', /paused or has reached no majority/)
      await restores.expect(later)
    }
  ),

  'a restore that was cut off writes nothing after another has finished': script(
    'consistent',
    async (restores) => {
      const first = await restores.begin('A')
      restores.cut('A')
      await restores.run('B', { reviveSeconds: 60 })
      await restores.writeAll('B', later)
      await restores.heal()
      await restores.ends(first, 'failed')
      await restores.expect(later)
    }
  ),

  'a late renewal does not revive a lease': script('lww', async (restores, stage) => {
    // The node sleeps through the end of its lease, because it waits for its rate limit.
    const first = restores.start('A', { key: 'k0', maxBytesPerSecond: 0.45 })
    await stage.cluster.until('it is about to write', () => first.status().phase === 'restoring')
    await stage.wait(100)
    stage.hold((from) => from === 'A')
    restores.cut('A')
    await restores.run('B')
    await restores.writeAll('B', later)
    await restores.heal()
    stage.release()
    await restores.ends(first, 'failed')
    await restores.expect(later)
  }),

  'a write of a restore that arrives after the lease is refused': script(
    'consistent',
    async (restores, stage) => {
      restores.atFirstWrite('C', () => {
        stage.hold((from) => from === 'C')
        restores.cut('C')
      })
      const node = stage.node('C')
      const key = keys.find(
        (name) => node.replicasOf(node.data.checkKey(bucket, name))[0] !== node.id
      )
      assert.ok(key !== undefined)
      const first = restores.start('C', { key })
      await stage.wait(500)
      await restores.run('B')
      await restores.writeAll('B', later)
      await restores.heal()
      stage.release()
      await restores.ends(first, 'failed')
      await restores.expect(later)
    },
    { settings: ['http.defaultTimeoutMs=30000'], receiptWindowMs: 60_000 }
  ),

  'a write with an unknown outcome cannot start after its restore is done': script(
    'lww',
    async (restores, stage) => {
      const { data } = stage.node('A')
      const { set } = data
      data.set = (...call) => {
        data.set = set
        stage.cluster.sim.time.schedule(() => data.set(...call).catch(() => {}), 3000)
        return Promise.reject(new AnnealError('timeout', 'the coordinator has disconnected'))
      }
      await restores.run('A')
      await restores.writeAll('B', later)
      await restores.expect(later)
    }
  ),

  'of two restores that start at once, one runs': script('lww', async (restores, stage) => {
    // The order of their messages differs from round to round.
    for (let round = 0; round < 5; round++) {
      const jobs = ['A', 'B'].map((name) => restores.start(name, slowly))
      await stage.cluster.until('both end', () => jobs.every(({ state }) => state !== 'running'))
      const [done, refused] = jobs.toSorted((a, b) => a.state.localeCompare(b.state))
      assert.equal(done?.state, 'done')
      assert.match(refused?.reason ?? '', /runs another restore/)
    }
  }),

  'a restore that was frozen before it began does not run after another': script(
    'lww',
    async (restores, stage) => {
      const first = restores.start('A')
      stage.host('A').pause()
      await stage.wait(3000)
      await restores.run('B')
      await restores.writeAll('B', later)
      stage.host('A').resume()
      await restores.ends(first, 'failed', /has run one since/)
      await restores.expect(later)
    }
  ),

  'a member that was frozen writes nothing after the restore is done': script(
    'lww',
    async (restores, stage) => {
      restores.atFirstWrite('C', () => stage.host('C').pause())
      await restores.run('A')
      await restores.writeAll('B', later)
      stage.host('C').resume()
      await restores.expect(later)
    }
  ),

  'the members of a restore whose node has stopped end before the next one begins': script(
    'lww',
    async (restores, stage) => {
      restores.atFirstWrite('C', () => stage.host('C').pause())
      const first = restores.start('A')
      await stage.cluster.until('C is frozen', () => stage.host('C').isPaused)
      first.interrupt()
      await restores.ends(first, 'cancelled')
      await restores.run('B')
      await restores.writeAll('B', later)
      stage.host('C').resume()
      await restores.expect(later)
    }
  ),

  'a restore needs a majority of the replicas of each key': script(
    'lww',
    async (restores, stage) => {
      await stage.cluster.kill(stage.id('B'), stage.id('C'))
      await restores.ends(restores.start('A'), 'failed', /replicas/)
    },
    { members: 5, settings: ['replication.r=1', 'replication.w=1'] }
  ),

  'a counter that a cut-off member has restored counts once': script(
    'crdt',
    async (restores, stage) => {
      restores.strandWrite('C')
      const job = restores.start('A')
      await stage.wait(6000)
      await restores.writeAll('B', 1)
      await restores.ends(job, 'done')
      await restores.heal()
      await restores.expect(savedValue, savedValue + 1)
    }
  ),

  'a counter that two restores have written counts once, and a third replaces it': script(
    'crdt',
    async (restores) => {
      await restores.deleteAll('A')
      restores.strandWrite('A')
      await restores.ends(restores.start('A'), 'failed')
      await restores.writeAll('B', 1)
      await restores.run('B', { startAfresh: true })
      await restores.heal()
      await restores.expect(savedValue)
      await restores.writeAll('B', 1)
      await restores.run('C')
      await restores.expect(savedValue)
    }
  ),

  'the counters of an interrupted restore are not added to those of another backup': script(
    'crdt',
    async (restores) => {
      await restores.backUpAgain()
      await restores.deleteAll('A')
      restores.strandWrite('A')
      await restores.ends(restores.start('A', { backup: '2' }), 'failed')
      // A restore into another bucket replaces the progress, and must pass the unfinished one on.
      await restores.run('B', { backup: '1', into: 'other' })
      const refusal = /backup 000002.* was interrupted.*drop the bucket/
      await restores.ends(restores.start('B', { backup: '1' }), 'failed', refusal)
      await restores.run('B', { backup: '2', key: 'k0' })
      await restores.ends(restores.start('B', { backup: '1' }), 'failed', refusal)
      // Once A is back, the restore finds its write, although no repair has spread it.
      await restores.heal()
      await restores.run('B', { backup: '1' })
      await restores.expect(savedValue)
    }
  ),

  'another backup may follow once an interrupted restore of counters is finished': script(
    'crdt',
    async (restores) => {
      await restores.backUpAgain()
      await restores.deleteAll('A')
      restores.strandWrite('A')
      await restores.ends(restores.start('A', { backup: '2' }), 'failed')
      await restores.run('B', { backup: '2' })
      await restores.run('B', { backup: '1' })
      await restores.heal()
      await restores.expect(savedValue)
    }
  ),

  'a cancel does not forget the counters that a cut-off member has restored': script(
    'crdt',
    async (restores, stage) => {
      await restores.backUpAgain()
      restores.strandWrite('C')
      const job = restores.start('A', { backup: '2' })
      await stage.wait(3000)
      job.cancel('enough')
      await restores.ends(job, 'cancelled')
      await restores.ends(restores.start('B', { backup: '1' }), 'failed', /was interrupted/)
    }
  ),

  'a drop lets another backup follow an interrupted restore of counters': script(
    'crdt',
    async (restores, stage) => {
      await restores.backUpAgain()
      restores.strandWrite('A')
      await restores.ends(restores.start('A', { backup: '2' }), 'failed')
      await stage.cluster.sim.settle(dropBucket(stage.node('B'), bucket))
      await stage.cluster.sim.settle(changeBucket(stage.node('B'), bucket, { type: 'crdt' }))
      await restores.run('B', { backup: '1' })
      await restores.heal()
      await restores.expect(savedValue)
    }
  ),

  'a restore does not resume one that ifAbsent has finished': script('lww', async (restores) => {
    const first = await restores.begin('A')
    first.interrupt()
    await restores.ends(first, 'cancelled')
    await restores.run('B', { ifAbsent: true })
    await restores.deleteAll('B')
    assert.equal((await restores.run('B')).restored, keys.length)
    await restores.expect(savedValue)
  }),

  'a cancel forgets the progress and the pin': script('lww', async (restores) => {
    const first = await restores.begin('A')
    assert.equal(restores.pins.length, 1)
    first.cancel('enough')
    await restores.ends(first, 'cancelled')
    assert.deepEqual(restores.pins, [])
    await restores.deleteAll('B')
    assert.equal((await restores.run('B')).restored, keys.length)
    await restores.expect(savedValue)
  }),

  'a restore that continues another says so, and counts the keys that it skips': script(
    'lww',
    async (restores, stage) => {
      const first = await restores.begin('A')
      first.interrupt()
      await restores.ends(first, 'cancelled')
      assert.equal(restores.pins.length, 1)
      const next = restores.start('B')
      await stage.cluster.until(
        'it has a note',
        () => next.status().notes.length > 0 || next.state !== 'running'
      )
      assert.equal(next.counts.restored, 0)
      const { notes, skipped, restored, keys: matched } = await restores.ends(next, 'done')
      assert.match(
        notes.join(),
        RegExp(`continues an interrupted restore, and skips the ${skipped} keys`)
      )
      assert.deepEqual([matched, skipped + restored], [keys.length, keys.length])
      assert.equal((await restores.run('C')).restored, keys.length)
      assert.deepEqual(restores.pins, [])
    }
  ),

  'a restore with ifAbsent never resumes': script('lww', async (restores) => {
    const first = await restores.begin('A', { ifAbsent: true })
    first.interrupt()
    await restores.ends(first, 'cancelled')
    await restores.deleteAll('B')
    await restores.run('B', { ifAbsent: true })
    await restores.expect(savedValue)
  }),

  'a restore does not resume after a drop': script('siblings', async (restores, stage) => {
    const first = await restores.begin('A')
    first.interrupt()
    await restores.ends(first, 'cancelled')
    await stage.cluster.sim.settle(dropBucket(stage.node('B'), bucket))
    await restores.run('B')
    await restores.expect(savedValue)
  }),

  'a restore that resumes meets the refused keys again': script('lww', async (restores, stage) => {
    await restores.deleteAll('B')
    for (const { data } of stage.cluster.running) {
      const set = data.set.bind(data)
      data.set = (...call) =>
        call[1] === 'k0'
          ? Promise.reject(new AnnealError('value_too_large', 'it is too large'))
          : set(...call)
    }
    await restores.ends(restores.start('A'), 'failed', /refused 1 key/)
    for (const { data } of stage.cluster.running) Reflect.deleteProperty(data, 'set')
    await restores.run('A')
    await restores.expect(savedValue)
  }),

  'a member whose copy of the target lacks a pack gives its slice back': script(
    'lww',
    async (restores, stage) => {
      await restores.deleteAll('B')
      const { slices } = stage.node('C').backup
      const run = slices.run.bind(slices)
      slices.run = (context, session, order, slice) => {
        const { archive } = context
        const lacking = { ...archive, target: { ...archive.target, read: async () => null } }
        return run(
          { ...context, archive: order.writes === null ? archive : lacking },
          session,
          order,
          slice
        )
      }
      assert.match((await restores.run('A')).notes.join(), /has left its share/)
      await restores.expect(savedValue)
    }
  )
} satisfies Record<string, Script>
