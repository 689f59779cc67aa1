import { useCallback } from "preact/hooks";
import { getOverview, type Node } from "../api/cluster";
import { isOffline } from "../api/errors";
import type { Identity } from "../api/identity";
import { useQuery } from "../hooks/use-query";
import { Notice } from "./states";

/** Says that the node that served the page is gone or cut off, and links to this view on the others. */
export function ConnectionNotice({ identity, error }: { identity?: Identity; error?: Error }) {
  // The addresses must be known before the node dies.
  const allowed = identity?.metrics;
  const load = useCallback(async (signal: AbortSignal) => (allowed ? (await getOverview(signal)).nodes : []), [allowed]);
  const members = useQuery(load, 300_000).data ?? [];
  if (!error && !identity?.leaderless) return null;

  const others = members.map(({ node }) => node).filter((node) => node.httpAddr && node.nodeId !== identity?.node);
  const who = identity ? `Node ${identity.node}` : "The node";
  const problem = isOffline(error) ? `${who} does not answer.` : (error?.message ?? `${who} knows of no leader.`);
  return (
    <Notice tone={error ? "bad" : "warn"}>
      <strong>{problem}</strong> {identity && "What you see may be out of date. "}Trying again…
      {others.length > 0 && (
        <p class="actions">
          Open this page on another node:
          {others.map((node) => (
            <a key={node.nodeId} href={samePageOn(node)}>
              {node.nodeId}
            </a>
          ))}
        </p>
      )}
    </Notice>
  );
}

function samePageOn(node: Node): string {
  return `${location.protocol}//${node.httpAddr}/ui/${location.hash}`;
}
