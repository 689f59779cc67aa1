import { expect, orders, test } from "./fixtures";

test("the trash restores the chosen state, also under another name", async ({ ui, page, cluster }) => {
  await cluster.create("undo/orders", orders(1, 3), { retentionAgeMicros: String(180 * 86400e6) });
  await cluster.wpd(["log", "set", "undo/orders", "--retention-age", "6m"]);
  await cluster.append("undo/orders", orders(4, 5));
  await cluster.wpd(["log", "delete", "undo/orders", "--yes"]);

  await ui.open("log?name=undo/orders");
  await ui.link("look in the trash").click();
  await expect(ui.rows("Trash")).toHaveText([/deleted.*6 minutes/, /retention.*180 days/]);
  await ui.inspect("trash");
  await ui.row("Trash", "retention").getByRole("button", { name: "Restore" }).click();
  await expect(ui.field("Name")).toHaveValue("undo/orders-restored");
  await ui.fill({ Name: "undo/orders" });
  await ui.submit("Restore");
  await expect(ui.rows("Trash")).toHaveText([/deleted/]);
  // The restored log has the earlier retention, and also the entries since the mistake.
  expect(await cluster.log("undo/orders")).toMatchObject({
    tailLsn: "6",
    config: { retentionAgeMicros: String(180 * 86400e6) },
  });

  await ui.button("Restore undo/orders").click();
  await ui.dialog().getByRole("button", { name: "Restore" }).click();
  await expect(ui.dialog().getByRole("alert")).toContainText("The name undo/orders is taken");
  const image = "<img src=x onerror=alert(1)>";
  await ui.fill({ Name: image });
  await ui.dialog().getByRole("button", { name: "Restore" }).click();
  await expect(ui.dialog().getByRole("alert")).toContainText(image);
  await expect(page.getByRole("main").locator("img")).toHaveCount(0);
  await ui.inspect("trash-restore");
  await ui.fill({ Name: "undo..later" });
  await ui.submit("Restore");
  await ui.link("undo/later").click();
  await expect(ui.lsns()).toHaveText(["1", "2", "3", "4", "5"]);
});

test("the trash offers a token only what it may do", async ({ ui, page, cluster }) => {
  for (const name of ["bin/own", "bin/shared", "bin/secret"]) {
    await cluster.create(name);
    await cluster.change("wpd.log.v1.LogService/DeleteLog", { logId: (await cluster.log(name)).id });
  }
  await ui.open("trash", { token: await cluster.token("sweeper", "create,delete:bin/own", "read:bin/shared") });
  await expect(ui.rows("Trash")).toHaveText([/bin\/shared/, /bin\/own/]);
  await expect(page.getByRole("button", { name: /Restore|Purge|window/ })).toHaveCount(2);
  await expect(ui.button("Restore bin/shared")).toBeVisible();

  await ui.button("Purge bin/own").click();
  await expect(ui.button("Purge")).toBeDisabled();
  await ui.fill({ "Type the name to confirm": "bin/own" });
  await ui.submit("Purge");
  await expect(ui.rows("Trash")).toHaveText([/bin\/shared/]);
});

test("a window that expires items asks first", async ({ ui, page, cluster }) => {
  await cluster.create("expiring");
  await cluster.wpd(["log", "delete", "expiring", "--yes"]);
  await ui.open("trash");
  await ui.button("Set window").click();
  await ui.fill({ Window: "600m" });
  await expect(ui.dialog()).toContainText("for 10 hours");
  await expect(ui.button("Save")).toBeEnabled();
  await ui.fill({ Window: "off" });
  await expect(ui.dialog()).toContainText(/This removes \d+ items? from the trash/);
  await expect(ui.button("Save")).toBeDisabled();
  await ui.fill({ "Type yes to confirm": "yes" });
  await ui.submit("Save");
  await expect(page.getByText("The trash is off")).toBeVisible();

  await ui.button("Set window").click();
  await ui.submit("Save");
  await expect(page.getByText("Each stays for 1 day.")).toBeVisible();
});
