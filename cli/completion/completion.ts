import { Argument, type Command } from 'commander'
import { addCommand } from '../common/command.ts'
import type { Terminal } from '../common/terminal.ts'
import { bashCompletion } from './bash.ts'
import { commandTree } from './command-tree.ts'
import { fishCompletion } from './fish.ts'
import { zshCompletion } from './zsh.ts'

const writers = { bash: bashCompletion, fish: fishCompletion, zsh: zshCompletion } as const

export function registerCompletion(program: Command, terminal: Terminal): void {
  addCommand(program, 'completion', {
    summary: 'print a shell completion script',
    examples: [
      'completion bash > ~/.local/share/bash-completion/completions/anneal',
      'completion zsh > ~/.zfunc/_anneal',
      'completion fish > ~/.config/fish/completions/anneal.fish'
    ]
  })
    .addArgument(new Argument('<shell>', 'the shell').choices(Object.keys(writers)))
    .action((shell: keyof typeof writers) => terminal.out(writers[shell](commandTree(program))))
}
