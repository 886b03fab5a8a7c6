/** Names that cannot be settings. */
const foreignNames = [
  // Kubernetes: ANNEAL_SERVICE_HOST, ANNEAL_PEER_SERVICE_PORT_GRPC
  /_SERVICE_(HOST|PORT(_.+)?)$/,
  // Kubernetes and container links: ANNEAL_PORT_8801_TCP, ANNEAL_PORT_8801_TCP_ADDR
  /_PORT_\d+_(TCP|UDP|SCTP)(_[A-Z_]+)?$/,
  // Container links: ANNEAL_ENV_PATH
  /_ENV_./
]

/** Names that could be mistyped settings, so the value decides. */
const foreignValues = [
  // ANNEAL_PORT=tcp://10.96.0.12:8801
  { name: /_PORT$/, value: /^(tcp|udp|sctp):\/\// },
  // ANNEAL_NAME=/application/anneal
  { name: /_NAME$/, value: /^\/.+\/./ }
]

/** Whether Kubernetes or a container link set the variable, for a service named `anneal*`. */
export function isForeignVariable(variable: string, written: string): boolean {
  return (
    foreignNames.some((name) => name.test(variable)) ||
    foreignValues.some(({ name, value }) => name.test(variable) && value.test(written))
  )
}
