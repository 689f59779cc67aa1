import { hasLimitedToken, type Identity } from "../api/identity";
import { href } from "../lib/route";
import { Badge } from "./layout";
import { Tabs } from "./tabs";
import { ThemeSwitch } from "./theme-switch";

/** The tab that a page without its own belongs to. */
const sections = new Map([
  ["log", "logs"],
  ["topic", "topics"],
  ["group", "consumers"],
  ["subscription", "consumers"],
]);

interface Props {
  identity?: Identity;
  page: string;
  connected: boolean;
  onSignOut: () => void;
}

export function TopBar({ identity, page, connected, onSignOut }: Props) {
  const forAll = ["Logs", "Topics", "Consumers", "Trash"];
  const titles = identity?.metrics ? ["Overview", ...forAll, "Cluster"] : forAll;
  return (
    <header class="top">
      <div>
        <span class="brand">
          <img src="favicon.svg" alt="" width={24} height={24} />
          wpd
        </span>
        {identity && <Tabs label="Main" titles={titles} current={sections.get(page) ?? page} link={href} />}
        <div class="actions">
          {identity && (
            <span
              class={`muted dot ${connected ? "good" : "bad"}`}
              title={`Served by node ${identity.node}, version ${identity.version}`}
            >
              {identity.node}
            </span>
          )}
          {identity && identity.kind !== "none" && (
            <span title={identity.grants.join("\n")}>
              <Badge tone="accent">{identity.name || identity.kind}</Badge>
            </span>
          )}
          {identity && (identity.kind === "root" || hasLimitedToken(identity)) && (
            <button type="button" class="quiet" onClick={onSignOut}>
              Sign out
            </button>
          )}
          <ThemeSwitch />
        </div>
      </div>
    </header>
  );
}
