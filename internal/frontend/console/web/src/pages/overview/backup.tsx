import type { LastBackup } from "../../api/cluster";
import { Card, Facts } from "../../components/layout";
import { Notice } from "../../components/states";
import { duration, moment } from "../../lib/format";
import { useCli } from "../../session";

export function Backup({ backup }: { backup: LastBackup }) {
  const cli = useCli();
  const { timeMicros, ageMicros, target, beforeRecovery } = backup;
  return (
    <Card title="Backup" command={cli("status")}>
      {beforeRecovery && <Notice tone="warn">There was no backup since the recovery. Back up into a new copy.</Notice>}
      <Facts
        items={{
          "Last good run": timeMicros === 0 ? "None is recorded" : `${duration(ageMicros)} ago, as of ${moment(timeMicros)}`,
          Target: target === "" ? undefined : <code>{target}</code>,
        }}
      />
    </Card>
  );
}
