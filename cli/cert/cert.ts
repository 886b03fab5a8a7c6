import { addCommand, type CliCommand } from '../common/command.ts'
import { table } from '../common/format.ts'
import { directoryName, wholeNumber } from '../common/options.ts'
import { showJson } from '../common/terminal.ts'
import type { CertificateOptions, CreatedCertificates } from './create-certificates.ts'

export function registerCert(program: CliCommand): void {
  const cert = addCommand(program, 'cert', {
    summary: 'create TLS certificates',
    details: 'A small certificate authority (CA), for clusters that have none.',
    examples: ['cert create n1 n2 n3']
  })
  addCommand(cert, 'create', {
    summary: 'create certificates for nodes or clients, and a CA if there is none',
    details:
      "The command writes NAME.crt and NAME.key for each name, and the first time ca.crt and ca.key. A node's certificate is valid for its name, for the hosts after `=`, and for loopback. It must cover every host under which peers and clients reach the node.\n\n" +
      'No node needs ca.key. Keep it elsewhere, because it can create certificates that all nodes trust.',
    examples: [
      'cert create n1 n2 n3',
      'cert create n1=10.0.0.1,n1.example.com --host anneal.example.com',
      'cert create --client shop',
      'cert create --renew n1 n2 n3'
    ]
  })
    .argument('<name...>', 'a name, or NAME=HOST,HOST with DNS names and IP addresses')
    .option('--dir <dir>', 'the directory of the CA and the certificates', directoryName, 'certs')
    .option(
      '--host <hosts>',
      'comma-separated additional hosts for all these nodes',
      appendHosts,
      []
    )
    .option('--days <days>', 'how long the certificates are valid', wholeNumber(1, 3650), 365)
    .option('--client', 'create client certificates, which no server can use')
    .option('--renew', 'replace existing certificates and their keys, and keep their hosts')
    .jsonOption()
    .action(async (names: string[], options: CertificateOptions & { json?: boolean }) => {
      const { createCertificates } = await import('./create-certificates.ts')
      const created = await createCertificates(names, options)
      await program.terminal.out(options.json ? showJson(created) : describe(created))
    })
}

function appendHosts(written: string, earlier: readonly string[]): readonly string[] {
  return [...earlier, ...written.split(',')]
}

function describe({ ca, certificates }: CreatedCertificates): string {
  const rows = certificates.map(({ cert, key, expires, hosts }) => [
    cert,
    key,
    expires.slice(0, 10),
    hosts.join(' ') || 'a client'
  ])
  const authority = ca.isNew
    ? `Created the CA ${ca.cert}. Keep ${ca.key} away from the nodes.`
    : `Used the CA ${ca.cert}.`
  const next = certificates.some(({ hosts }) => hosts.length > 0)
    ? `Set tls.cert, tls.key and tls.ca on each node. Clients need ANNEAL_CACERT=${ca.cert}.`
    : 'Give a client its files as ANNEAL_CLIENT_CERT and ANNEAL_CLIENT_KEY.'
  return `${authority}\n\n${table(['certificate', 'key', 'expires', 'valid for'], rows)}\n${next}\n`
}
