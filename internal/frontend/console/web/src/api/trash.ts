// Calls about the trash. The messages are those of rpc/proto/wpd/log/v1/trash.proto.

import type { LogConfig } from "./logs";
import type { Change } from "./preview";
import { call } from "./transport";

const service = "wpd.log.v1.TrashService";

export interface TrashItem {
  id: string;
  name: string;
  partitions: number;
  /** deleted, trimmed, retention or compaction. */
  reason: string;
  /** Empty for the root token, and without tokens. */
  by: string;
  timeMicros: string;
  expiresMicros: string;
  /** Before the change. */
  config?: LogConfig;
  /** Set if a restore has created its logs, but has not finished. */
  restoredAs: string;
  /** The caller may read the name. A restore also needs create on the new one. */
  mayRestore: boolean;
  mayPurge: boolean;
}

export interface Trash {
  /** 0: the trash is off. */
  windowMicros: string;
  /** The newest first. */
  items: TrashItem[];
}

export interface Restored {
  name: string;
  tailLsns: string[];
  groups: number;
  cursors: number;
  warnings: string[];
}

export async function getTrash(signal?: AbortSignal): Promise<Trash> {
  const { windowMicros } = await call<{ windowMicros: string }>(`${service}/GetTrashWindow`, {}, { signal });
  const items: TrashItem[] = [];
  for (;;) {
    const page = await call<{ items: TrashItem[] }>(`${service}/ListTrash`, { after: items.at(-1)?.id }, { signal });
    if (page.items.length === 0) return { windowMicros, items: items.reverse() };
    items.push(...page.items);
  }
}

export const restoreTrash = ({ name, id }: TrashItem, newName: string) =>
  call<Restored>(`${service}/RestoreTrash`, { name, id, newName });

export const purgeTrash = ({ name, id }: TrashItem) => call(`${service}/PurgeTrash`, { name, id });

/** The view counts the items that the window expires. */
export const windowSetting = (micros: bigint): Change<{ items: number }> => ({
  method: `${service}/SetTrashWindow`,
  request: { windowMicros: String(micros) },
});
