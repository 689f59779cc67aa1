import { entryCount } from "../../api/logs";
import type { Partition, Topic } from "../../api/topics";
import type { LogView } from "../log/view";

export interface TopicView extends Omit<LogView, "log"> {
  topic: Topic;
  partitions: Partition[];
}

export type TopicDialogProps = TopicView & { onClose: () => void };

/** The markers of transactions and aborted records count too. */
export const recordCount = (partitions: Partition[]) => partitions.reduce((sum, partition) => sum + entryCount(partition), 0n);
