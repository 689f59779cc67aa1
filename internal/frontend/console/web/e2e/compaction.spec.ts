import { expect, test } from "./fixtures";

test("a log that is compacted by key", async ({ ui, page, cluster }) => {
  await cluster.wpd(["log", "create", "prices", "--compact"]);
  const updates = Array.from({ length: 999 }, (_, i) => `${i === 0 ? "pear" : "apple"}=${i}\n`);
  await cluster.wpd(["append", "prices", "--key-separator", "="], updates.join(""));
  await cluster.wpd(["gc", "run", "--wait"]);
  await cluster.wpd(["append", "prices", "--key", "pear", "--tombstone"]);

  await ui.open("log?name=prices");
  await expect(ui.lsns()).toHaveText(["1", "999", "1000"]);
  await expect(ui.row("Entries", "tombstone")).toBeVisible();
  await expect(page.getByText("3 entries", { exact: true })).toBeVisible();
  await expect(page.getByText(/^Compacted by key, [1-9]\d% uncleaned$/)).toBeVisible();
  await ui.inspect("compacted-entries");
  await ui.link("Storage").click();
  await expect(ui.row("Ranges", "cleaned").getByRole("cell")).toContainText(["cleaned", "1", "999", "2"]);
  await ui.inspect("compacted-storage");

  // The form has no field for compaction, and must not turn it off.
  await ui.link("Settings").click();
  await ui.button("Edit settings").click();
  await ui.fill({ "Entry limit": "2MiB" });
  await ui.submit("Save");
  await expect(ui.region("Settings")).toContainText("2MiB");
  await expect(ui.region("Compaction by key")).toContainText("kept 2 entries before LSN 1000");
  await ui.inspect("compacted-settings");
});

test("compaction is edited, and marked in the list", async ({ ui, cluster }) => {
  await cluster.create("marked/accounts", [], { encrypt: true, retentionBytes: 1 << 30 });
  await ui.open("log?name=marked/accounts&tab=settings");
  await ui.button("Edit compaction").click();
  await ui.field("Compact by key").selectOption("on");
  await ui.fill({ "Dirty ratio": "half", "Minimum lag": "5m" });
  await ui.button("Save").click();
  await expect(ui.dialog().getByRole("alert")).toContainText("from 0 to 1");
  await ui.fill({ "Dirty ratio": "0" });
  await ui.inspect("compaction-dialog");
  await ui.submit("Save");
  await expect(ui.region("Compaction by key")).toContainText("Dirty ratio0Minimum lag5m");
  await expect(ui.region("Settings")).toContainText("1GiB");
  await ui.go("logs?q=marked/");
  await expect(ui.rows("Logs")).toHaveText([/^marked\/accountscompactedencrypted/]);
  await ui.inspect("logs-marked");

  await ui.go("log?name=marked/accounts&tab=settings");
  await ui.button("Edit compaction").click();
  await ui.field("Compact by key").selectOption("off");
  await ui.submit("Save");
  await expect(ui.region("Compaction by key")).toContainText("Not compacted");
});
