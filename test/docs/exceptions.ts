import { canBeMachines, isForServers } from './servers.ts'

/** A documented command that `npm run check:docs` skips. It runs all others as written. */
interface NotRun {
  readonly page: string
  /** A prefix of the command. */
  readonly command: string
  readonly why: string
}

const started = 'the run has started a cluster already'
const container = 'needs a container engine; `npm run suite -- compose` does it'
const kubernetes = 'needs a Kubernetes cluster'
const long = 'takes minutes'
const regions = 'docs/how-to/run-in-several-regions.md'

export const notRun: readonly NotRun[] = [
  { page: 'README.md', command: 'npm ci && npm start', why: started },
  { page: 'README.md', command: 'npm ci && npm test', why: long },
  { page: 'README.md', command: 'docker', why: container },
  { page: 'README.md', command: 'HINTS=', why: container },
  { page: 'README.md', command: 'sleep 15', why: container },
  { page: 'README.md', command: "curl -s -X PUT --data-binary 'hello'", why: container },
  { page: 'docs/tutorial/first-cluster.md', command: 'npm ci', why: started },
  { page: 'docs/tutorial/first-cluster.md', command: 'npm start', why: started },
  { page: 'docs/how-to/benchmark.md', command: 'npm start', why: started },
  { page: 'docs/how-to/benchmark.md', command: 'npx anneal bench', why: long },
  { page: 'docs/how-to/back-up.md', command: 'export AWS_', why: 'needs an S3 store' },
  { page: 'docs/how-to/recover.md', command: 'anneal node set', why: 'needs a copy of a node' },
  { page: 'docs/how-to/export-and-import.md', command: 'python3', why: 'needs Riak KV' },
  {
    page: 'docs/how-to/export-and-import.md',
    command: 'anneal import redis:',
    why: 'needs Redis'
  },
  {
    page: 'docs/how-to/write-an-application.md',
    command: 'go run',
    why: 'generated-clients.long.test.ts runs it'
  },
  { page: 'docs/how-to/run-on-kubernetes.md', command: 'docker', why: container },
  { page: 'docs/how-to/run-on-kubernetes.md', command: 'helm', why: kubernetes },
  { page: 'docs/how-to/run-on-kubernetes.md', command: 'kubectl', why: kubernetes },
  { page: 'docs/how-to/run-on-kubernetes.md', command: '(set -C', why: kubernetes },
  { page: 'docs/how-to/run-on-kubernetes.md', command: 'token=', why: kubernetes },
  { page: regions, command: 'docker', why: container },
  { page: 'docs/how-to/monitor.md', command: 'prometheus', why: 'runs until it is stopped' },
  { page: 'docs/how-to/run-with-compose.md', command: 'HINTS=', why: container },
  { page: 'docs/how-to/run-with-compose.md', command: 'sleep 15', why: container },
  { page: regions, command: 'anneal node remove', why: 'the region has been retired already' },
  { page: 'docs/how-to/run-with-compose.md', command: 'export COMPOSE_PROFILES', why: container },
  { page: 'docs/how-to/run-with-compose.md', command: 'chmod', why: container },
  { page: 'docs/how-to/run-with-compose.md', command: 'docker', why: container },
  { page: 'docs/how-to/run-with-compose.md', command: 'curl', why: container }
]

/** Returns the reason to skip a command, or null if it runs. */
export function whyNot(page: string, command: string): string | null {
  if (isForServers(page) && !canBeMachines) return 'needs Linux and root'
  if (!isForServers(page) && /\bsudo\b/.test(command)) return 'would change this machine'
  return notRun.find((o) => o.page === page && command.startsWith(o.command))?.why ?? null
}

/** Commands that are meant to fail, with their exit codes. */
export const failing: readonly { page: string; command: string; nth: number; exitCode: number }[] =
  [
    // A node is slow, and status says so.
    { page: 'docs/tutorial/first-cluster.md', command: 'npx anneal status', nth: 1, exitCode: 3 }
  ]
