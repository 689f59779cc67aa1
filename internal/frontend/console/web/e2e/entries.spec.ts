import { readFileSync } from "node:fs";
import { expect, orders, range, test } from "./fixtures";

test("paging from the end, an LSN and a time", async ({ ui, page, cluster }) => {
  await cluster.create("shop/orders", orders(1, 200));
  const now = Date.now() + 1;
  await expect.poll(Date.now).toBeGreaterThan(now);
  await cluster.append("shop/orders", orders(201, 230));

  await ui.open("log?name=shop/orders");
  await expect(ui.lsns()).toHaveText(range(131, 230));
  await ui.button("Older").click();
  await expect(ui.lsns()).toHaveText(range(31, 130));
  await ui.button("Start").click();
  await expect(ui.lsns()).toHaveText(range(1, 100));
  await expect(ui.button("Older")).toBeDisabled();
  await ui.button("Newer").click();
  await expect(ui.lsns()).toHaveText(range(101, 200));
  await page.goBack();
  await expect(ui.lsns()).toHaveText(range(1, 100));
  await ui.button("End").click();
  await expect(ui.lsns()).toHaveText(range(131, 230));

  for (const [from, first] of [
    ["225", 225],
    [new Date(now).toISOString(), 201],
  ] as const) {
    await ui.field("From").fill(from);
    await ui.button("Apply").click();
    await expect(ui.lsns()).toHaveText(range(first, 230));
  }
  await ui.inspect("entries");

  await ui.field("From").fill("soon");
  await ui.button("Apply").click();
  await expect(page.getByRole("alert")).toContainText("want an LSN");
});

test("a filter, its link and its command", async ({ ui, page, cluster, context }) => {
  await cluster.create("shop/requests", [...orders(1, 40), { data: "not JSON", headers: { region: "eu" } }]);
  await ui.open("log?name=shop/requests");
  await ui.field("Filter").fill("json.status >= ");
  await ui.button("Apply").click();
  await expect(page.getByRole("alert")).toContainText("column");

  await ui.field("Filter").fill('json.status >= 500 && headers["region"] == "eu"');
  await ui.button("Apply").click();
  await expect(ui.lsns()).toHaveText(["10", "20", "30", "40"]);
  await expect(page.getByText("1 not JSON")).toBeVisible();
  await ui.button("JSON").click();
  await ui.inspect("entries-filter");

  const link = page.url();
  await ui.button("Sign out").click();
  await page.goto("about:blank");
  await page.goto(link);
  await ui.signIn(cluster.root);
  await expect(ui.lsns()).toHaveText(["10", "20", "30", "40"]);
  await expect(ui.button("JSON")).toHaveAttribute("aria-pressed", "true");

  await context.grantPermissions(["clipboard-read", "clipboard-write"]);
  await ui.button("Copy command").click();
  await expect(page.getByText("Copied")).toBeVisible();
  const printed = await cluster.shell(await page.evaluate(() => navigator.clipboard.readText()));
  expect(printed.split("\n").map((line) => (JSON.parse(line) as { lsn: number }).lsn)).toEqual([10, 20, 30, 40]);

  await ui.button("Live tail").click();
  await expect(page.getByRole("status").filter({ hasText: "Live" })).toBeVisible();
  await cluster.append("shop/requests", orders(42, 51));
  await expect(ui.lsns()).toHaveText(["10", "20", "30", "40", "50"]);
});

test("binary and large entries", async ({ ui, page, cluster }) => {
  const large = "0123456789".repeat(5000) + "the end";
  await cluster.create("blobs", [{ data: Buffer.from([0xde, 0xad, 0xbe, 0xef, 0]) }, { data: "" }, { data: large }]);
  await ui.open("log?name=blobs");
  await expect(ui.rows("Entries").first()).toContainText("de ad be ef 00");
  await expect(ui.rows("Entries").nth(1)).toContainText("empty");
  await expect(ui.rows("Entries").last()).not.toContainText("the end");
  await ui.button("Show all").click();
  await expect(ui.rows("Entries").last()).toContainText("the end");
  await ui.button("Show less").click();

  const download = page.waitForEvent("download");
  await ui.button("Download").click();
  expect(readFileSync(await (await download).path(), "utf8")).toBe(large);

  await ui.button("Hex").click();
  await expect(ui.rows("Entries").last()).toContainText("30 31 32 33");
  await ui.inspect("entries-hex");
});

test("a word as the filter, and folded JSON", async ({ ui, page, cluster }) => {
  const cart = JSON.stringify({ note: "Gift Wrap", items: range(1, 30), paid: true });
  await cluster.create("shop/wishes", [...orders(1, 3), { data: Buffer.from("\xff\0gift wrap", "latin1") }, { data: cart }]);
  await ui.open("log?name=shop/wishes&format=json");
  await ui.field("Filter").fill("gift wrap");
  await ui.button("Apply").click();
  await expect(ui.lsns()).toHaveText(["4", "5"]);
  await expect(page.getByText(`'text.lowerAscii().contains("gift wrap")'`)).toBeVisible();

  const row = ui.rows("Entries").last();
  await expect(row).not.toContainText("paid");
  await ui.button("Fold").last().click();
  await expect(row).toContainText('"items": [ 30 items ], "paid": true');
  await ui.inspect("entries-folded");
  await ui.button("Unfold").click();
  await expect(row).not.toContainText("30 items");
});

test("a JSON stream, until it is closed", async ({ ui, page, cluster }) => {
  await cluster.stream("PUT", "chat", { "content-type": "text/plain", "stream-ttl": "7200" });
  await ui.open("log?name=chat&tab=settings");
  await expect(ui.region("Details")).toContainText("after 2h without use");
  await ui.button("Edit settings").click();
  await ui.fill({ "Content type": "application/json" });
  await ui.inspect("settings-content-type");
  await ui.submit("Save");
  await expect(ui.region("Settings")).toContainText("application/json");

  await ui.go("log?name=chat&live=1");
  await ui.button("Append").click();
  await ui.fill({ Data: '{"text": "hello"' });
  await ui.dialog().getByRole("button", { name: "Append" }).click();
  await expect(ui.dialog().getByRole("alert")).toContainText("not valid JSON");
  await ui.fill({ Data: '{"text": "hello"}' });
  await ui.submit("Append");
  await expect(ui.lsns()).toHaveText(["1"]);

  await cluster.stream("POST", "chat", { "stream-closed": "true" });
  await expect(page.getByText("This log is closed")).toBeVisible();
  await expect(page.getByText("Closed", { exact: true })).toBeVisible();
  await expect(ui.button("Append")).toBeHidden();
  await ui.inspect("stream-closed");
});
