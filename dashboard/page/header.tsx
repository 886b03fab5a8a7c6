import { useRef } from 'preact/hooks'
import type { Permissions } from '../../client/gen/admin-types.ts'
import { capitalized } from '../../core/wording.ts'
import type { ClusterSnapshot, NodeJson } from '../api-types.ts'
import { accessLevel, isLimitedToBuckets, nodeUrl, signOut } from './api/session.ts'
import { useDialogs } from './components/dialogs.tsx'
import { discardDrafts, isChanged, useDrafts } from './data/drafts.ts'
import { commaList, timeText } from './format.ts'
import type { ConnectionStatus } from './hooks/use-connection.ts'
import { type PageRoute, type ViewName, viewNames } from './hooks/use-route.ts'
import { groupByHost, isClusterMember } from './host-groups.ts'
import { printableAddress, printableName } from './printable-name.ts'

const statusTexts = {
  connecting: 'Connecting…',
  live: 'Live',
  lost: 'Connection lost',
  refused: 'Signed out'
}
const otherNodesShown = 3

interface HeaderProps {
  token: Permissions
  route: PageRoute
  status: ConnectionStatus
  snapshot: ClusterSnapshot | null
}

export function Header({ token, route, status, snapshot }: HeaderProps) {
  const { view, parameters } = route
  // The tab of the data view returns to the bucket and the key that were open.
  const dataTabHash = useRef('#data')
  if (view === 'data') dataTabHash.current = parameters.size > 0 ? `#data?${parameters}` : '#data'
  const currentTab = view === 'node' ? 'members' : view
  const tabs = viewNames.filter((name) => name === currentTab || hasTab(name, token, snapshot))
  return (
    <header>
      <Brand state={snapshot?.state} />
      <nav class="tabs" aria-label="Views">
        {tabs.map((name) => (
          <a
            href={name === 'data' ? dataTabHash.current : `#${name}`}
            id={`${name}-tab`}
            aria-current={name === currentTab ? 'page' : undefined}
          >
            {capitalized(name)}
          </a>
        ))}
      </nav>
      <p id="connection" class="pill" role="status" data-state={status}>
        <span class="dot" aria-hidden="true" />
        {statusTexts[status]}
      </p>
      {token.name !== null && (
        <div id="session" class="actions">
          <span id="signed-in-as" class="quiet">
            {token.name} · {token.role}
            {isLimitedToBuckets(token) && ` · ${token.buckets.map(printableName).join(', ')}`}
          </span>
          <SignOutButton />
        </div>
      )}
    </header>
  )
}

function SignOutButton() {
  const { confirm } = useDialogs()
  const unsaved = useDrafts().filter(isChanged)

  function askToSignOut(): void {
    confirm({
      title: 'Sign out without saving?',
      text: `This discards your edits of ${commaList(...unsaved.map(({ name }) => printableAddress(name)))}.`,
      action: 'Discard and sign out',
      async run() {
        discardDrafts(() => true)
        signOut('')
        return 'Signing out…'
      }
    })
  }

  return (
    <button
      type="button"
      id="sign-out"
      onClick={unsaved.length > 0 ? askToSignOut : () => signOut('')}
    >
      Sign out
    </button>
  )
}

/** Backups and Quarantine have no tab while they have nothing to show. Their URLs still open them. */
function hasTab(view: ViewName, token: Permissions, snapshot: ClusterSnapshot | null): boolean {
  if (view === 'backups')
    return (
      accessLevel(token) === 'admin' && !!snapshot?.history.some(({ kind }) => kind === 'backup')
    )
  if (view === 'quarantine')
    return !!snapshot?.summary.findings.some(({ kind }) => kind === 'quarantine')
  return view !== 'node'
}

export function Brand({ state }: { state?: ClusterSnapshot['state'] | undefined }) {
  return (
    <div class="brand">
      <img src="dashboard/icon.svg" width="32" height="32" alt="" />
      <div>
        <h1>{state?.cluster ?? 'Anneal'}</h1>
        <p>
          {state ? `Connected to ${state.node}` : <>&nbsp;</>}
          {state && state.refreshSeconds > 2 && `, updated every ${state.refreshSeconds} s`}
        </p>
      </div>
    </div>
  )
}

/** Stays on the page if its token is no longer valid, and the user has declined the reload because of an unsaved edit. */
export function RefusedNotice() {
  return (
    <p id="lost" class="notice">
      The node no longer accepts your token, so the page shows old data. Copy your unsaved edits,
      and reload the page to sign in.
    </p>
  )
}

/** Says that the page is out of date, and links to the dashboards of other nodes. */
export function LostNotice({ snapshot }: { snapshot: ClusterSnapshot | null }) {
  const running = (snapshot?.nodes ?? []).filter(
    (node) => isClusterMember(node) && node.state !== 'down' && node.id !== snapshot?.state.node
  )
  const others = groupByHost(running)
    .flatMap((host) => host.nodes.slice(0, 1))
    .map((node) => ({ id: node.id, href: dashboardUrlOf(node, snapshot?.state.node ?? '') }))
    .flatMap(({ id, href }) => (href === null ? [] : { id, href }))
    .slice(0, otherNodesShown)
  return (
    <p id="lost" class="notice">
      {snapshot === null
        ? 'This node does not answer. The page keeps trying.'
        : `This node does not answer, so the page shows old data, from ${timeText(snapshot.state.at)}. It keeps trying.`}{' '}
      {others.length > 0 && 'Other nodes:'}
      {others.map(({ id, href }) => (
        <>
          {' '}
          <a href={href}>{id}</a>
        </>
      ))}
    </p>
  )
}

/**
 * Returns the URL of another node's dashboard, or null if it is not known. A browser behind a proxy may not reach the nodes at
 * their own addresses. The supplied proxy gives each node a path that ends with its id.
 */
function dashboardUrlOf({ id, http }: NodeJson, connectedId: string): string | null {
  if (nodeUrl.pathname === '/') return `${nodeUrl.protocol}//${http.replace(/^https?:\/\//, '')}/`
  return nodeUrl.pathname.endsWith(`/${connectedId}/`) ? `../${id}/` : null
}
