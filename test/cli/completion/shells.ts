import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { run } from '../fake-terminal.ts'

type Shell = 'bash' | 'zsh' | 'fish'

/** For each shell, code that prints the candidates for `$LINE`. */
const drivers: Readonly<Record<Shell, string>> = {
  // Bash splits the line at these characters.
  bash: `
    split=\${LINE//=/ = }; split=\${split//:/ : }
    read -ra COMP_WORDS <<< "$split"
    [[ $LINE == *' ' || $LINE == *=  ]] && [[ $LINE != *= ]] && COMP_WORDS+=('')
    COMP_CWORD=$((\${#COMP_WORDS[@]} - 1))
    _anneal
    printf '%s\\n' "\${COMPREPLY[@]}"`,
  zsh: `
    compset() { PREFIX=\${PREFIX#*=} }
    _describe() { offer "\${candidates[@]%%:*}" }
    _files() { offer *(N/) }
    offer() { local one; for one in "$@"; do [[ $one == $PREFIX* ]] && print -r -- $one; done; true }
    words=(\${=LINE}); [[ $LINE == *' ' ]] && words+=('')
    CURRENT=$#words PREFIX=$words[-1]
    _anneal`,
  fish: 'complete -C $LINE | string replace -r "\\t.*" ""'
}

const starts: Readonly<Record<Shell, readonly string[]>> = {
  bash: ['--noprofile', '--norc', '-c'],
  zsh: ['-f', '-c'],
  fish: ['--no-config', '-c']
}

/** Loads the script into a shell. Returns null if the shell is not installed. */
export async function shellWithScript(t: TestContext, shell: Shell) {
  if (spawnSync(shell, ['--version']).status !== 0) return null
  const directory = mkdtempSync(join(tmpdir(), 'anneal-completion-'))
  t.after(() => rmSync(directory, { recursive: true }))
  mkdirSync(join(directory, 'data dir'))
  const script = join(directory, 'script')
  const { exitCode, stdout } = await run(['completion', shell])
  assert.equal(exitCode, 0)
  writeFileSync(script, stdout)
  // Zsh defines this only after compinit, which needs a home directory.
  const before = shell === 'zsh' ? 'compdef() { : }; ' : ''
  return (line: string): readonly string[] => {
    const program = `${before}source ${script}\n${drivers[shell]}`
    const env = { ...process.env, LINE: line, HOME: directory, LC_ALL: 'C.UTF-8' }
    const ended = spawnSync(shell, [...starts[shell], program], { env, cwd: directory })
    assert.equal(ended.stderr.toString(), '', `${shell}, completing ${line}`)
    const found = ended.stdout.toString().split('\n')
    return found.filter((one) => one !== '').map((one) => one.replace(/\/$/, ''))
  }
}
