// Changes that are made only as they were previewed; see confirm.go. Preview is PreviewChangeResponse of
// rpc/proto/wpd/log/v1/preview.proto.

import type { ErrorDetail } from "./errors";
import type { Hold } from "./logs";
import { call } from "./transport";

/** A call whose preview shows a View. */
export interface Change<View> {
  method: string;
  request: object;
  /** Never set. It carries the type. */
  view?: View;
}

export interface Previewed<View> {
  view: View | null;
  /** Only the node looks into it. */
  effect: object;
}

/** The view of a change that may remove entries. It has either a preview or a failure. */
export interface Release {
  preview?: Preview;
  /** Why there is no preview. The change itself may still work. */
  failure?: string;
  /** The number that the deletion of a topic removes. */
  partitions?: number;
}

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

export const previewChange = <View>(change: Change<View>, signal: AbortSignal) =>
  call<Previewed<View>>("console/Preview", change, { signal });

/**
 * Fails, and changes nothing, if the change would do more than was shown: without a preview, if it would remove anything.
 * The node previews it again, which takes time.
 */
export const confirmChange = (change: Change<unknown>, shown?: Previewed<unknown>) =>
  call("console/Confirm", { ...change, shown: shown?.effect }, { timeoutMs: 60_000 });
