import { useState } from "preact/hooks";
import { hasReason } from "../../api/errors";
import { purgeTrash, restoreTrash, type Restored, type TrashItem } from "../../api/trash";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { Notice } from "../../components/states";
import { useCli } from "../../session";
import { logNameOf } from "../topic/form";
import { limitsText, stateText } from "./text";

interface Props {
  item: TrashItem;
  onClose: () => void;
}

/** After any change but a deletion, the old name is still in use. A new one cannot be a partition's. */
function suggestedName({ name, reason, restoredAs }: TrashItem): string {
  return restoredAs || (reason === "deleted" ? name : `${name.replace("~", "-")}-restored`);
}

export function RestoreDialog({ item, onRestored, onClose }: Props & { onRestored: (restored: Restored) => void }) {
  const cli = useCli();
  const [typed, setTyped] = useState(suggestedName(item));
  const name = typed.trim() === item.name ? item.name : logNameOf(typed.trim());

  async function submit() {
    try {
      onRestored(await restoreTrash(item, name));
    } catch (error) {
      if (!hasReason(error, "EXISTS")) throw error;
      throw new Error(`The name ${name} is taken, and a restore never overwrites. Choose another name.`, { cause: error });
    }
  }
  return (
    <Dialog
      title={`Restore ${item.name}`}
      verb="Restore"
      command={cli("trash restore", [item.name], { id: item.id, as: name !== item.name && name })}
      ifUncertain="Restore it again under the same name: that finishes it."
      submit={submit}
      onClose={onClose}
    >
      <p>
        This brings back <strong>{item.name}</strong> as it was {stateText(item)}, with the positions of its groups and cursors.
        Its limits will be: {limitsText(item)}.
      </p>
      <Field label="Name" value={typed} onInput={setTyped} required hint="No log or topic may have it" />
    </Dialog>
  );
}

export function PurgeDialog({ item, reload, onClose }: Props & { reload: () => void }) {
  const cli = useCli();
  const [typed, setTyped] = useState("");
  return (
    <Dialog
      title={`Purge ${item.name}?`}
      verb="Purge"
      danger
      disabled={typed.trim() !== item.name}
      command={cli("trash purge", [item.name], { id: item.id })}
      submit={() => purgeTrash(item).then(reload)}
      onClose={onClose}
    >
      <Notice tone="warn">
        This removes <strong>{item.name}</strong> as it was {stateText(item)} from the trash. It cannot be undone.
      </Notice>
      <Field label="Type the name to confirm" value={typed} onInput={setTyped} />
    </Dialog>
  );
}
