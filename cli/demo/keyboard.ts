import { spawnSync } from 'node:child_process'
import type { EventEmitter } from 'node:events'
import { readFileSync } from 'node:fs'
import type { Terminal } from '../common/terminal.ts'
import type { DemoCommand } from './demo-actions.ts'

type KeyCommand = DemoCommand | { readonly kind: 'help' } | { readonly kind: 'stop' }

export const divergedKeys = 1000

export const slowRoundTripMs = 300

export const keysHelp = `k kill a node, r revive it, c cut one off, s slow one, e heal, d diverge ${divergedKeys} keys, p repair, q stop`

const bindings = new Map<string, KeyCommand>([
  ['k', { kind: 'kill', node: null }],
  ['r', { kind: 'revive', node: null }],
  ['d', { kind: 'diverge', node: null, keys: divergedKeys }],
  ['c', { kind: 'cut', node: null }],
  ['s', { kind: 'slow', node: null, roundTripMs: slowRoundTripMs }],
  ['e', { kind: 'heal' }],
  ['p', { kind: 'repair' }],
  ['?', { kind: 'help' }],
  ['h', { kind: 'help' }],
  ['q', { kind: 'stop' }],
  ['\u0003', { kind: 'stop' }],
  ['\u0004', { kind: 'stop' }]
])

/** The part of `process.stdin` that `readKeys` uses. */
interface KeyInput extends EventEmitter {
  setRawMode(isRaw: boolean): unknown
  resume(): unknown
  pause(): unknown
}

/** Reads single key presses. Returns a function that restores the terminal. */
export function readKeys(input: KeyInput, onCommand: (command: KeyCommand) => void): () => void {
  const onData = (bytes: Buffer) => {
    for (const key of bytes.toString()) {
      const command = bindings.get(key.toLowerCase())
      if (command !== undefined) onCommand(command)
    }
  }
  // In raw mode, Ctrl-C arrives as a key instead of a signal.
  input.setRawMode(true)
  input.on('data', onData)
  input.resume()
  return () => {
    input.off('data', onData)
    input.setRawMode(false)
    input.pause()
  }
}

/** Whether the demo may read keys. The system suspends a background process (`npm start &`) that tries. */
export function hasKeyboard(terminal: Terminal): boolean {
  if (!terminal.stdinIsInteractive || !terminal.isInteractive) return false
  const [group, foreground] = processGroups()
  return group !== undefined && group === foreground
}

/** Returns the group of this process and the foreground group of its terminal. */
function processGroups(): readonly (string | undefined)[] {
  if (process.platform !== 'linux') {
    const args = ['-o', 'pgid=,tpgid=', '-p', String(process.pid)]
    return spawnSync('ps', args, { encoding: 'utf8' }).stdout?.trim().split(/\s+/) ?? []
  }
  const stat = readFileSync('/proc/self/stat', 'utf8')
  // proc(5): the name in parentheses is followed by state, ppid, pgrp, session, tty_nr and tpgid.
  const fields = stat.slice(stat.lastIndexOf(') ') + 2).split(' ')
  return [fields[2], fields[5]]
}
