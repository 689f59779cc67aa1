import { topicDeletion } from "../../api/topics";
import { plural } from "../../lib/format";
import { ConfirmDelete } from "../log/delete-dialog";
import { recordCount, type TopicDialogProps } from "./view";

export function DeleteDialog({ topic, partitions, onClose }: TopicDialogProps) {
  return (
    <ConfirmDelete
      noun="topic"
      target={topic}
      content={plural(recordCount(partitions), "record")}
      change={(erase) => topicDeletion(topic, erase)}
      onClose={onClose}
    />
  );
}
