import { deleteTopic } from "../../api/topics";
import { plural } from "../../lib/format";
import { ConfirmDelete } from "../log/delete-dialog";
import { recordCount, type TopicDialogProps } from "./view";

export function DeleteDialog({ topic, partitions, onClose }: TopicDialogProps) {
  const content = `${plural(recordCount(partitions), "record")} in ${plural(topic.partitions, "partition")}`;
  return (
    <ConfirmDelete
      noun="topic"
      target={topic}
      content={content}
      remove={(erase) => deleteTopic(topic, erase)}
      onClose={onClose}
    />
  );
}
