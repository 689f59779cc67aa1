import { expect, orders, test } from "./fixtures";

// Counts say "up to" once another test has used transactions in the cluster.
test("settings, trims and deletions say what goes", async ({ ui, page, cluster }) => {
  await cluster.create("warned", orders(1, 20));
  await cluster.wpd(["cursor", "set", "warned", "mailer", "6"]);
  await cluster.wpd(["group", "reset", "billing", "--topic", "warned", "--to", "earliest"]);
  const save = ui.dialog().getByRole("button", { name: "Save" });
  await ui.open("log?name=warned&tab=settings");

  await ui.button("Edit settings").click();
  await ui.fill({ "Retention age": "6m" });
  await expect(ui.dialog()).toContainText("With a retention age of 6 minutes, this releases no entries of warned for now.");
  await expect(save).toBeEnabled();
  await ui.fill({ "Retention age": "1ms" });
  await expect(ui.dialog()).toContainText(/1 millisecond, this releases (up to )?20 entries \([\d.]+ K?i?B\) of warned\./);
  await expect(ui.dialog()).toContainText(/Group billing has not read (up to )?20 entries/);
  await expect(ui.dialog()).toContainText(/Cursor mailer has not read (up to )?15 entries/);
  await expect(save).toBeDisabled();
  await ui.fill({ "Type the log's name to confirm": "warned" });
  await expect(save).toBeEnabled();
  await ui.inspect("settings-question");
  await ui.submit("Cancel");
  expect(await cluster.log("warned")).toMatchObject({ configVersion: "1" });

  await ui.button("Edit compaction").click();
  await ui.field("Compact by key").selectOption("on");
  await expect(ui.dialog()).toContainText("With compaction by key, this releases up to 20 entries");
  await expect(save).toBeDisabled();
  await ui.submit("Cancel");

  await ui.button("Trim").click();
  await ui.fill({ Before: "-1us" });
  await expect(ui.dialog()).toContainText(/This removes (up to )?20 entries/);
  await ui.fill({ Before: "8" });
  await expect(ui.dialog()).toContainText(/Cursor mailer has not read (up to )?2 entries/);
  await expect(ui.dialog()).toContainText("It can be undone from the trash within 1 day.");
  await ui.submit("Trim");
  expect(await cluster.wpd(["trash", "list", "warned"])).toContain("trimmed");

  await ui.go("topic?name=warned");
  await ui.button("Delete").click();
  await expect(ui.dialog()).toContainText(/This deletes warned with (up to )?13 records \(.*\) in 1 partition\./);
  await expect(ui.dialog()).toContainText(/Group billing has not read (up to )?13 records/);
  await ui.submit("Cancel");

  // The dialog waits until it has shown a preview.
  await page.route("**/console/Preview", (route) => route.abort());
  await ui.button("Delete").click();
  await ui.fill({ "Type the topic's name to confirm": "warned" });
  await expect(ui.dialog()).toContainText("The node does not answer");
  await expect(ui.dialog().getByRole("button", { name: "Delete" })).toBeDisabled();
  await page.unroute("**/console/Preview");
  await ui.submit("Delete");
  await expect(cluster.log("warned")).rejects.toThrow("NOT_FOUND");
});

test("a lower minimum lag or tombstone age says what goes", async ({ ui, cluster }) => {
  await cluster.wpd(["log", "create", "lagging", "--compact", "--compact-min-lag", "1h"]);
  await cluster.wpd(["append", "lagging", "--key-separator", "="], "a=1\na=2\n");
  await ui.open("log?name=lagging&tab=settings");
  await ui.button("Edit compaction").click();
  await ui.fill({ "Minimum lag": "" });
  await expect(ui.dialog()).toContainText("With no minimum lag, this releases up to 2 entries");
  await expect(ui.dialog().getByRole("button", { name: "Save" })).toBeDisabled();
  await ui.fill({ "Minimum lag": "1h", "Tombstone age": "1m" });
  await expect(ui.dialog()).toContainText("With a tombstone age of 1 minute, this releases");
  await ui.submit("Cancel");
});
