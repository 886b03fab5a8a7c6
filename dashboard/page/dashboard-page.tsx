import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Permissions } from '../../client/gen/admin-types.ts'
import type { ClusterSnapshot } from '../api-types.ts'
import { accessLevel } from './api/session.ts'
import { BackupsView } from './backups-view.tsx'
import { BucketsView } from './buckets-view.tsx'
import { DialogProvider } from './components/dialogs.tsx'
import { DataBrowser } from './data/data-browser.tsx'
import { Header, LostNotice, RefusedNotice } from './header.tsx'
import { HealthCard, healthMarks } from './health-card.tsx'
import { useConnection } from './hooks/use-connection.ts'
import { useFocusKeeper } from './hooks/use-focus-keeper.ts'
import { type PageRoute, useRoute, type ViewName, viewNames } from './hooks/use-route.ts'
import { MembersView } from './members/members-view.tsx'
import { NodeView } from './members/node-view.tsx'
import { OverviewView } from './overview/overview-view.tsx'
import { QuarantineView } from './quarantine-view.tsx'
import { RepairView } from './repair/repair-view.tsx'
import { RingView } from './ring/ring-view.tsx'
import { SignIn } from './sign-in.tsx'

const pollSecondsMin = 5
const timeZone = new Intl.DateTimeFormat().resolvedOptions().timeZone

/** The whole page: the sign-in until the node accepts this tab, and then the dashboard. */
export function DashboardPage() {
  const [token, setToken] = useState<Permissions | null>(null)
  return token === null ? <SignIn onSignedIn={setToken} /> : <Dashboard token={token} />
}

function Dashboard({ token }: { token: Permissions }) {
  const route = useRoute()
  const { status, snapshot } = useConnection()
  const main = useRef<HTMLElement>(null)
  useFocusKeeper(main)

  useLayoutEffect(() => {
    if (status === 'lost') document.title = 'Connection lost · Anneal'
    else if (status === 'refused') document.title = 'Signed out · Anneal'
    else if (snapshot !== null) {
      const { text } = healthMarks[snapshot.summary.health.state]
      document.title = `${text} · ${snapshot.state.cluster} · Anneal`
    }
  }, [status, snapshot])

  return (
    <div
      data-access={accessLevel(token)}
      class={status === 'lost' || status === 'refused' ? 'stale' : ''}
    >
      <DialogProvider route={route}>
        {/* A link to a fragment would also change the view. */}
        <button type="button" class="skip" onClick={() => main.current?.focus()}>
          Skip to the content
        </button>
        <Header token={token} route={route} status={status} snapshot={snapshot} />
        {status === 'lost' && <LostNotice snapshot={snapshot} />}
        {status === 'refused' && <RefusedNotice />}
        <main tabIndex={-1} ref={main}>
          <HealthCard snapshot={snapshot} />
          <Views token={token} route={route} snapshot={snapshot} />
        </main>
        <footer class="quiet">
          <p>Times are in {timeZone}.</p>
          {/* A link cannot carry an access token. */}
          <nav aria-label="For programs" hidden={token.name !== null}>
            <a href="metrics">Metrics</a> · <a href="openapi.json">OpenAPI</a>
          </nav>
        </footer>
      </DialogProvider>
    </div>
  )
}

/** A hidden view stays mounted, so that it keeps what the user has entered. */
function Views({
  token,
  route,
  snapshot
}: {
  token: Permissions
  route: PageRoute
  snapshot: ClusterSnapshot | null
}) {
  const intervalMs = 1000 * Math.max(pollSecondsMin, snapshot?.state.refreshSeconds ?? 0)
  const polling = (view: ViewName) => ({ isEnabled: route.view === view, intervalMs })
  const views = {
    overview: snapshot && (
      <OverviewView snapshot={snapshot} view={route.view} polling={polling('overview')} />
    ),
    ring: snapshot && route.view === 'ring' && (
      <RingView snapshot={snapshot} parameters={route.parameters} />
    ),
    repair: snapshot && <RepairView snapshot={snapshot} polling={polling('repair')} />,
    members: snapshot && <MembersView snapshot={snapshot} />,
    node: snapshot && route.view === 'node' && (
      <NodeView snapshot={snapshot} name={route.parameters.get('name') ?? ''} />
    ),
    buckets: <BucketsView snapshot={snapshot} polling={polling('buckets')} />,
    data: <DataBrowser snapshot={snapshot} polling={polling('data')} route={route} />,
    backups: <BackupsView polling={polling('backups')} isAdmin={accessLevel(token) === 'admin'} />,
    quarantine: <QuarantineView polling={polling('quarantine')} />
  }
  return viewNames.map((name) => (
    <div id={`${name}-view`} class="view" hidden={name !== route.view}>
      {views[name]}
    </div>
  ))
}
