import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { hasReason } from "./api/errors";
import { whoAmI, type Identity } from "./api/identity";
import { storedToken, storeToken } from "./api/token";
import { ConnectionNotice } from "./components/connection-notice";
import { DialogHost } from "./components/dialog-host";
import { PageHeader } from "./components/layout";
import { Empty, Loading } from "./components/states";
import { TopBar } from "./components/top-bar";
import { useQuery } from "./hooks/use-query";
import { useRoute } from "./hooks/use-route";
import { href, type Route } from "./lib/route";
import { ClusterPage } from "./pages/cluster/page";
import { ConsumersPage } from "./pages/consumers/page";
import { GroupPage } from "./pages/group/page";
import { LogPage } from "./pages/log/page";
import { LogsPage } from "./pages/logs/page";
import { OverviewPage } from "./pages/overview/page";
import { SignIn } from "./pages/sign-in";
import { SubscriptionPage } from "./pages/subscription/page";
import { TopicPage } from "./pages/topic/page";
import { TopicsPage } from "./pages/topics/page";
import { TrashPage } from "./pages/trash/page";
import { Session } from "./session";

const loadIdentity = (signal: AbortSignal) => whoAmI({ signal });

export function App() {
  // A change of the token discards everything that was loaded with the previous one.
  const [changes, setChanges] = useState(0);
  function setToken(token: string) {
    storeToken(token);
    setChanges(changes + 1);
  }
  return <Shell key={changes} setToken={setToken} />;
}

function Shell({ setToken }: { setToken: (token: string) => void }) {
  // Polling notices that the token was revoked, or that the node is gone.
  const { data, error } = useQuery(loadIdentity, 2000);
  const signedOut = hasReason(error, "UNAUTHENTICATED");
  const identity = signedOut ? undefined : data;
  const route = useRoute();
  const page = route.page || (identity?.metrics ? "overview" : "logs");

  // The control that led to another page may be gone, so the keyboard starts at the new content.
  const main = useRef<HTMLElement>(null);
  const view = `${page} ${route.params.name ?? ""}`;
  const loaded = useRef(false);
  useLayoutEffect(() => {
    if (loaded.current) main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [view]);
  useLayoutEffect(() => {
    loaded.current = identity !== undefined;
  });

  return (
    <Session value={identity}>
      <button type="button" class="skip" onClick={() => main.current?.focus()}>
        Skip to content
      </button>
      <TopBar identity={identity} page={page} connected={!error} onSignOut={() => setToken("")} />
      <main ref={main} tabIndex={-1}>
        {signedOut ? (
          <SignIn problem={storedToken() ? error : undefined} onToken={setToken} />
        ) : (
          <>
            <ConnectionNotice identity={identity} error={error} />
            {identity ? (
              <DialogHost key={view}>
                <Page identity={identity} page={page} params={route.params} />
              </DialogHost>
            ) : (
              !error && <Loading />
            )}
          </>
        )}
      </main>
    </Session>
  );
}

function Page({ identity, page, params }: Route & { identity: Identity }) {
  if (page === "topics") return <TopicsPage params={params} />;
  if (page === "topic" && params.name) return <TopicPage name={params.name.trim()} params={params} />;
  if (page === "logs") return <LogsPage params={params} />;
  if (page === "consumers") return <ConsumersPage params={params} />;
  if (page === "trash") return <TrashPage params={params} />;
  if (page === "group") return <GroupPage name={params.name ?? ""} params={params} />;
  if (page === "subscription" && params.name) return <SubscriptionPage name={params.name} params={params} />;
  if (page === "log" && params.name) return <LogPage name={params.name.trim()} params={params} />;
  const needsMetrics = page === "overview" || page === "cluster";
  if (needsMetrics && identity.metrics) return page === "overview" ? <OverviewPage /> : <ClusterPage />;
  return (
    <>
      <PageHeader title={needsMetrics ? "Not allowed" : "Not found"} />
      <div class="card">
        <Empty title={needsMetrics ? "This page needs a token with the permission metrics." : "The console has no such page."}>
          <a href={href("logs")}>Go to the logs</a>
        </Empty>
      </div>
    </>
  );
}
