import type { Locator } from "@playwright/test";
import { expect, orders, range, test } from "./fixtures";

test("create, append, fork, trim and delete", async ({ ui, page, cluster }) => {
  await ui.open("logs");
  await ui.button("Create log").click();
  await ui.fill({ Name: "no spaces", "Retention age": "7d" });
  await ui.button("Create").click();
  await expect(ui.dialog().getByRole("alert")).toContainText("name");
  await ui.inspect("create");
  await ui.fill({ Name: "events" });
  await ui.submit("Create");
  await expect(page.getByText("This log has no entries")).toBeVisible();
  expect(await cluster.log("events")).toMatchObject({ config: { retentionAgeMicros: String(7 * 86_400e6) } });

  await ui.button("Append").click();
  await ui.fill({ Data: "grüße 👋", Headers: "from=console" });
  await ui.inspect("append");
  await ui.submit("Append");
  await expect(ui.rows("Entries")).toHaveText([/from.*console.*grüße 👋/]);
  expect(await cluster.wpd(["read", "events"])).toBe("grüße 👋");

  await cluster.append("events", orders(2, 6));
  await ui.button("Fork").click();
  await ui.fill({ Name: "events-copy", "At LSN": "4" });
  await ui.submit("Fork");
  await expect(ui.title()).toHaveText("events-copy");
  await expect(ui.lsns()).toHaveText(range(1, 3));
  await ui.link("Storage").click();
  await expect(ui.rows("Ranges")).toHaveText([/shared/]);

  await ui.go("log?name=events");
  await ui.button("Trim").click();
  await ui.fill({ Before: "5" });
  await ui.submit("Cancel");
  expect((await cluster.log("events")).firstLsn).toBe("1");
  await ui.button("Trim").click();
  await ui.fill({ Before: "3" });
  await expect(ui.dialog()).toContainText(/2 entries \(\d+ B\), LSN 1 to 2/);
  await ui.inspect("trim");
  await ui.submit("Trim");
  await expect(ui.lsns()).toHaveText(range(3, 6));
  await ui.go("log?name=events&from=1");
  await ui.button("Go to the first entry left").click();
  await expect(ui.lsns()).toHaveText(range(3, 6));

  await ui.button("Trim").click();
  await ui.fill({ Before: new Date().toISOString() });
  await ui.submit("Trim");
  await expect(page.getByText("This log has no entries")).toBeVisible();

  await ui.button("Delete").click();
  await ui.fill({ "Type the log's name to confirm": "event" });
  await expect(ui.dialog().getByRole("button", { name: "Delete" })).toBeDisabled();
  await ui.fill({ "Type the log's name to confirm": "events" });
  await ui.inspect("delete");
  await ui.submit("Delete");
  await expect(ui.link("events-copy")).toBeVisible();
  await expect(ui.link("events")).toBeHidden();
  await expect(cluster.log("events")).rejects.toThrow("NOT_FOUND");
  await ui.go("log?name=events");
  await expect(page.getByText("There is no log of this name")).toBeVisible();
});

test("encrypt, delete and erase", async ({ ui, page, cluster }) => {
  await ui.open("logs");
  for (const key of ["keep", "destroy"]) {
    const name = `patients-${key}`;
    await ui.button("Create log").click();
    await ui.fill({ Name: name });
    await ui.dialog().getByLabel("Encryption").selectOption("on");
    await ui.submit("Create");
    await expect(page.getByText("Encrypted", { exact: true })).toBeVisible();
    await ui.button("Append").click();
    await ui.fill({ Data: "a secret" });
    await ui.submit("Append");
    await expect(ui.rows("Entries")).toHaveText([/a secret/]);

    await ui.button("Delete").click();
    await ui.dialog().getByLabel("Its key").selectOption(key);
    await ui.fill({ "Type the log's name to confirm": name });
    await expect(ui.dialog()).toContainText(key === "keep" ? "It can be undone" : "It cannot be undone");
    await ui.inspect(`delete-${key}`);
    await ui.submit("Delete");
    await expect(cluster.log(name)).rejects.toThrow("NOT_FOUND");
  }
  const keys = await cluster.wpd(["key", "status", "--all", "--key-store", "keys", "--master-key-file", "master.key"]);
  expect(keys).toContain("patients-keep");
  expect(keys).not.toContain("patients-destroy");
});

test("settings, holds, clients and storage", async ({ ui, cluster }) => {
  await cluster.create("billing/invoices");
  await cluster.wpd(["append", "billing/invoices", "--producer", "importer"], range(1, 50).join("\n") + "\n");
  await cluster.wpd(["cursor", "set", "billing/invoices", "mailer", "41"]);
  await ui.open("log?name=billing/invoices&tab=clients");
  await expect(ui.row("Cursors", "mailer")).toContainText("10 entries");
  await expect(ui.row("Producers", "importer").getByRole("link")).toHaveText("50");
  await ui.inspect("clients");

  await ui.link("Settings").click();
  await ui.button("Edit settings").click();
  await ui.fill({ "Retention size": "10GiB" });
  await expect(ui.dialog()).toContainText("With a size limit of 10 GiB, this releases no entries");
  await ui.submit("Save");
  await expect(ui.region("Settings")).toContainText("10GiB");
  expect(await cluster.log("billing/invoices")).toMatchObject({ config: { retentionBytes: String(10 * 2 ** 30) } });

  await ui.button("Add hold").click();
  await ui.fill({ Name: "audit", "From LSN": "5" });
  await ui.submit("Add");
  await expect(ui.row("Holds", "audit")).toContainText("5");
  await ui.inspect("settings");
  await ui.button("Trim").click();
  await ui.fill({ Before: "21" });
  await ui.dialog().getByRole("button", { name: "Trim" }).click();
  await expect(ui.dialog().getByRole("alert")).toContainText("audit");
  await ui.submit("Cancel");
  await ui.button("Release audit").click();
  await ui.submit("Release");
  await expect(ui.region("Holds")).toContainText("No holds");
  await ui.button("Trim").click();
  await ui.fill({ Before: "21" });
  await ui.submit("Trim");

  await cluster.wpd(["gc", "run", "--wait"]);
  await cluster.append("billing/invoices", orders(51, 70));
  await ui.link("Storage").click();
  await expect(ui.rows("Ranges")).toHaveText([/^trimmed/, /^compacted/, /^fragments/]);
  await expect(ui.row("Ranges", "compacted").getByRole("cell")).toContainText(["compacted", "21", "50"]);
  await ui.inspect("storage");
});

test("by keyboard alone", async ({ ui, page, cluster }) => {
  const { keyboard } = page;
  async function tabTo(target: Locator) {
    await expect(target).toBeVisible();
    const focused = () => target.evaluate((element) => element === document.activeElement);
    for (let presses = 0; presses < 30 && !(await focused()); presses++) await keyboard.press("Tab");
    await expect(target).toBeFocused();
    await expect(target, "the focus is visible").not.toHaveCSS("outline-style", "none");
  }
  async function press(target: Locator) {
    await tabTo(target);
    await keyboard.press("Enter");
  }

  await page.goto(`${cluster.origin("n1")}/ui/`);
  await tabTo(ui.field("Token"));
  await keyboard.type(cluster.root + "\n");
  await press(ui.link("Logs"));
  await press(ui.button("Create log"));
  await expect(ui.field("Name")).toBeFocused();
  await keyboard.press("Escape");
  await expect(ui.dialog()).toBeHidden();
  await expect(ui.button("Create log")).toBeFocused();
  await keyboard.press("Enter");
  await expect(ui.field("Name")).toBeFocused();
  await keyboard.type("typed\n");
  await expect(ui.title()).toHaveText("typed");

  await press(ui.button("Append"));
  await expect(ui.field("Data")).toBeFocused();
  await keyboard.type("hello");
  await press(ui.dialog().getByRole("button", { name: "Append" }));
  await expect(ui.row("Entries", "hello")).toBeVisible();
  await press(ui.button("Hex"));
  await expect(ui.rows("Entries")).toContainText(["68 65 6c 6c 6f"]);
  await expect(ui.button("Hex")).toBeFocused();
  await press(ui.link("Settings"));
  await expect(ui.region("Holds")).toBeVisible();
});
