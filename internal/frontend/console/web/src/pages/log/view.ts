import type { Permission } from "../../api/identity";
import type { Log } from "../../api/logs";

/** What the parts of a log's page share. */
export interface LogView {
  log: Log;
  can: (permission: Permission) => boolean;
  /** Reads the log's state again, after a change. */
  reload: () => void;
}

export type LogDialogProps = LogView & { onClose: () => void };
