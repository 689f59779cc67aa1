import { useEffect, useState } from "preact/hooks";
import { drainNode, fillNode, type Node } from "../../api/cluster";
import { Dialog } from "../../components/dialog";
import { DialogButton } from "../../components/dialog-host";
import { Notice } from "../../components/states";
import { plural } from "../../lib/format";
import { useCli } from "../../session";

interface Props {
  node: Node;
  /** Another node is serving, and so can take the logs. */
  hasTaker: boolean;
  onChange: () => void;
}

export function DrainButton({ node, hasTaker, onChange }: Props) {
  const verb = node.draining ? "Fill" : "Drain";
  return (
    <DialogButton class="small" label={verb} name={`${verb} ${node.nodeId}`}>
      {(close) => <DrainOrFill node={node} hasTaker={hasTaker} onChange={onChange} onClose={close} />}
    </DialogButton>
  );
}

function DrainOrFill({ node: current, hasTaker, onChange, onClose }: Props & { onClose: () => void }) {
  const cli = useCli();
  const [node] = useState(current); // the dialog keeps its meaning when the node's state changes
  const [abort] = useState(() => new AbortController());
  const [left, setLeft] = useState<string>();
  useEffect(() => () => abort.abort(), [abort]);
  const id = node.nodeId;

  if (node.draining) {
    return (
      <Dialog
        title={`Fill node ${id}?`}
        verb="Fill"
        command={cli("cluster fill", [id])}
        submit={() => fillNode(id).then(onChange)}
        onClose={onClose}
      >
        <p>This ends the drain, and {id} gets logs again.</p>
      </Dialog>
    );
  }
  async function drain() {
    for await (const { logsLeft } of drainNode(id, abort.signal)) setLeft(logsLeft);
    onChange();
  }
  return (
    <Dialog
      title={`Drain node ${id}?`}
      verb="Drain"
      danger
      interruptible
      command={cli("cluster drain", [id])}
      submit={drain}
      onClose={onClose}
    >
      {hasTaker ? (
        <p>Other nodes take over its logs, and appends go on.</p>
      ) : (
        <Notice tone="warn">No other node is known to take its logs, so appends may fail until you fill it.</Notice>
      )}
      <p>It gets no new logs until it is filled or restarted. This dialog closes by itself when {id} may be stopped.</p>
      {left !== undefined && (
        <strong role="status">
          {left === "0" ? `Waiting until the others are a majority without ${id}…` : `${plural(left, "log")} left…`}
        </strong>
      )}
    </Dialog>
  );
}
