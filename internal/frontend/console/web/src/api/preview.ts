// What a change would release. The messages are those of rpc/proto/wpd/log/v1/preview.proto.

import type { ErrorDetail } from "./errors";
import type { Hold, LogConfig } from "./logs";
import type { Setting } from "./topics";
import { call } from "./transport";

/** The request of the call that makes the change. */
export type Change =
  | { configureLog: { logId: string; configVersion: string; config: LogConfig } }
  | { configureTopic: { name: string; id: string; configVersion: string; settings: Setting[] } }
  | { trimLog: { logId: string; beforeLsn: string; keepInTrash: true } }
  | { trimLogByTime: { logId: string; beforeMicros: string; keepInTrash: true } }
  | { deleteLog: { logId: string; erase: boolean } }
  | { deleteTopic: { name: string; id: string; erase: boolean } };

export interface UnreadBy {
  group?: string;
  cursor?: string;
  /** Absent: unknown. */
  entries?: string;
  atMost: boolean;
}

export interface Tightening {
  retentionAgeMicros: string;
  retentionBytes: string;
  compaction: boolean;
  hold?: Hold;
  holdLog: string;
  /** Each is absent unless it is lower than before. */
  minLagMicros?: string;
  tombstoneAgeMicros?: string;
}

export interface PurgedItem {
  id: string;
  name: string;
  /** It needs the key that is erased. Otherwise it makes room in the token's share of the trash. */
  needsKey: boolean;
}

/** A key that an erasure does not destroy, and that may read some of the entries too. */
export interface OtherKey {
  id: string;
  createdFor: string;
  /** This cluster's key store does not have it. */
  foreign: boolean;
  inUse: boolean;
  usedBy: string;
}

export interface Preview {
  refusal?: ErrorDetail;
  /** Both are absent if they are unknown. */
  entries?: string;
  bytes?: string;
  atMost: boolean;
  unknown: string;
  unread: UnreadBy[];
  moreUnread: number;
  hiddenGroups: number;
  hiddenCursors: number;
  unreadUnknown: string;
  tightening?: Tightening;
  /** 0: the change cannot be undone. */
  undoMicros: string;
  /** The items that the trash would lose. */
  purged: PurgedItem[];
  morePurged: number;
  /** The entries before this LSN came from a fork's source, and an erasure leaves them readable. 0: there are none. */
  unerasedBeforeLsn: string;
  otherKeys: OtherKey[];
  /** Why the entries may also be readable without any of those keys. */
  otherKeysUnknown: string;
}

export const previewChange = (change: Change, signal: AbortSignal) =>
  call<Preview>("wpd.log.v1.PreviewService/PreviewChange", change, { signal });
