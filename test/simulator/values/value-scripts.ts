import assert from 'node:assert/strict'
import type { Script } from '../consistent/stage.ts'
import { ValueLife } from './value-life.ts'

const lives = Number(process.env['VALUE_LIVES'] ?? 60)

/** The script for docs/internals/value-files.md. It plays on a disk of its own, so that no replica hides a fault. */
export const valueScripts = {
  'value files keep their rules through crashes, damage and a full disk': {
    async play({ violations }) {
      let movedBytes = 0
      for (let seed = 1; seed <= lives; seed++) {
        const life = await new ValueLife(seed).run()
        movedBytes += life.movedBytes
        for (const { invariant, detail } of life.violations.slice(0, 3))
          violations.push({ invariant, detail: `life ${seed}: ${detail}` })
      }
      assert.ok(movedBytes > 0, 'the mover has worked')
    }
  }
} satisfies Record<string, Script>
