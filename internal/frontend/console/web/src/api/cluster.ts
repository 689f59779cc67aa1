// Calls about the cluster. Node and GCStatus are messages of rpc/proto/wpd/admin/v1.

import { call, stream } from "./transport";

export interface Node {
  nodeId: string;
  grpcAddr: string;
  httpAddr: string;
  zone: string;
  /** Empty, like the lease, while no leader answers. */
  role: string;
  trails: string;
  leaseHeld: boolean;
  leaseAgeMicros: string;
  logs: string;
  version: string;
  draining: boolean;
}

export interface Point {
  /** Unix seconds. */
  time: number;
  entriesPerSecond: number;
  bytesPerSecond: number;
  readBytesPerSecond: number;
  ackP50Ms: number | null;
  ackP99Ms: number | null;
  requestsPerSecond: number;
  createsPerSecond: number;
}

export interface Member {
  node: Node;
  state: "serving" | "draining" | "refusing" | "sick" | "failed" | "unreachable" | "unknown";
  uptimeSeconds: number;
  rssBytes: number;
  cpuPercent: number;
  now?: Point;
}

export interface Problem {
  severity: "warning" | "critical";
  node: string;
  text: string;
}

/** Assumed: the bucket has no list prices, so those of another store were used. */
interface Priced {
  prices: string;
  assumed: boolean;
  requestDollarsPerMonth: number;
}

export interface LastBackup {
  /** 0: none is recorded. */
  timeMicros: number;
  ageMicros: number;
  target: string;
  beforeRecovery: boolean;
}

/** A journal bucket as one node sees it. */
export interface JournalBucket {
  node: string;
  url: string;
  /** Empty: the node can use it. */
  problem: string;
  requestsPerHour: number;
  requestDollarsPerMonth: number;
}

export interface Overview {
  cluster: {
    clusterId: string;
    leaderNodeId: string;
    featureLevel: string;
    featureLevelMax: string;
    raftIndex: string;
    voters: number;
    logs: string;
    chainsOpen: string;
    chainsSealing: string;
    chainsSealed: string;
  };
  bucket: string;
  health: "ok" | "warning" | "critical";
  problems: Problem[];
  nodes: Member[];
  history: Point[];
  /** A topic is listed once, but each of its partitions counts for its writer. */
  logCounts: { listed: number; byWriter: Record<string, number> };
  cost: Priced & { requestsPerHour: number };
  lastBackup?: LastBackup;
  journalBuckets?: JournalBucket[];
}

export interface Usage extends Priced {
  bytes: number;
  liveBytes: number;
  reclaimableBytes: number;
  trashBytes: number;
  objects: number;
  storageDollarsPerMonth: number;
  skipped: string[];
}

export interface GCStatus {
  paused: boolean;
  pending: boolean;
  collectedMicros: string;
  deletedObjects: string;
  deletedBytes: string;
  checkpoints: string[];
  trashItems: string;
  trashWindowMicros: string;
  nodes: { nodeId: string; unreachable: string; running: boolean; lastError: string }[];
}

const cluster = "wpd.admin.v1.ClusterService/";
const gc = "wpd.admin.v1.GCService/";

/** The history has the points from historyFrom on, in Unix seconds. Without it, it is empty. */
export const getOverview = (signal: AbortSignal, historyFrom?: number) =>
  call<Overview>("console/Overview", { historyFrom }, { signal });

/** What can still be said of the nodes once an overview is out of date. */
export const withoutStates = (overview: Overview): Overview => ({
  ...overview,
  nodes: overview.nodes.map((member) => ({ ...member, state: "unknown", node: { ...member.node, role: "" } })),
});

/** Lists the whole bucket, so it is never polled. */
export const getUsage = () => call<Usage>("console/Usage", {}, { timeoutMs: 600_000 });

export const drainNode = (nodeId: string, signal: AbortSignal) =>
  stream<{ logsLeft: string }>(cluster + "DrainNode", { nodeId }, signal);
export const fillNode = (nodeId: string) => call(cluster + "FillNode", { nodeId });
export const getGCStatus = (signal: AbortSignal) => call<GCStatus>(gc + "GetGCStatus", {}, { signal });
export const setGCPaused = (paused: boolean) => call(gc + "SetGCPaused", { paused });
/** The cycle purges the items of the trash up to that id, and keeps later ones. */
export const startGC = (purgeThrough = "0") => call(gc + "StartGC", { keepTrash: true, purgeThrough });
