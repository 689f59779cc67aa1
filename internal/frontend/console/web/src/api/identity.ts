import { call, type Options } from "./transport";

export type Permission = "create" | "append" | "read" | "trim" | "delete" | "admin" | "cursor";

export interface Identity {
  /** None: the node needs no token. */
  kind: "none" | "root" | "token" | "certificate" | "oidc" | "node";
  name: string;
  grants: string[];
  admin: boolean;
  metrics: boolean;
  /** The caller may create some log. */
  create: boolean;
  /** On the log that the request named. */
  can: Permission[];
  /** The caller may reset and delete the consumer group of that name. */
  group: boolean;
  node: string;
  clusterId: string;
  version: string;
  /** Where the node serves gRPC. */
  addr: string;
  tls: boolean;
  /** The node knows of no leader, so its metadata may be out of date. */
  leaderless: boolean;
}

/** The caller has signed in with a token whose grants may hide some names. */
export const hasLimitedToken = ({ kind }: Identity) => kind === "token" || kind === "oidc";

export const whoAmI = (options: Options, log?: string) =>
  call<Identity>("console/WhoAmI", { log }, { timeoutMs: 10_000, ...options });
