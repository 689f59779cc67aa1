import type { Cluster, Entry } from "./cluster";
import { expect, orders, range, test } from "./fixtures";

const topics = "wpd.log.v1.TopicService/";
const create = (cluster: Cluster, name: string, partitions: number) =>
  cluster.change(topics + "CreateTopic", { name, partitions });

/** An entry as a Kafka producer's record is stored. */
const record = (key: string, data: Entry["data"], headers = {}): Entry => ({
  data,
  headers: { "kafka.key": key, "kafka.time": String(Date.now()), ...headers },
});
const purchases = (first: number, last: number) =>
  orders(first, last).map(({ data, headers }, i) => record(`customer-${(first + i) % 50}`, data, headers));

test("a topic's records", async ({ ui, page, cluster }) => {
  await create(cluster, "purchases", 6);
  for (let i = 0; i < 50; i++) await cluster.append(`purchases~${(i * 5) % 6}`, purchases(3 * i + 1, 3 * i + 3));
  await cluster.append("purchases~2", [
    record("customer-7", "", { "kafka.null": "value" }),
    record("customer-8", ""),
    record("\0\0\0*", "<img src=x onerror=alert(1)>"),
  ]);
  await ui.open("topics?q=purchases", { token: await cluster.token("topic-reader", "read:purchases") });
  await ui.link("purchases").click();
  const rows = ui.rows("Records");
  await expect(rows).toHaveCount(100);
  await expect(ui.row("Records", "tombstone")).toContainText("customer-7");
  await expect(ui.row("Records", "empty")).toContainText("customer-8");
  await expect(page.getByRole("button", { name: /^(Fork|Delete)$/ })).toHaveCount(0);
  await ui.inspect("topic-records");
  await ui.button("Older").click();
  await expect(rows).toHaveCount(53);
  await ui.button("Newer").click();
  await expect(rows.first()).toContainText('"order":54,');

  await ui.link("\\x00\\x00\\x00\\x2a").click();
  await expect(rows).toHaveText([/<img src=x onerror=alert\(1\)>/]);
  expect(await cluster.shell(await page.getByRole("code").innerText())).toContain("onerror");
  await ui.field("Key").fill("customer-7"); // it is in several partitions
  await ui.button("Apply").click();
  await expect(rows).toHaveText([/"order":7,/, /"order":57,/, /"order":107,/, /tombstone/]);
  await expect(page.getByText("Searched the whole topic.")).toBeVisible();
  await ui.inspect("topic-search");

  await ui.go("topic?name=purchases&where=tombstone");
  await expect(rows).toHaveText([/customer-7.*tombstone/]);
  await ui.go("topic?name=purchases&from=3");
  await expect(page.getByRole("alert")).toContainText("Name a partition");
  await ui.go("topic?name=purchases&from=26&partition=2");
  await expect(rows).toHaveText([/onerror/]);

  await ui.go("log?name=purchases~2");
  await expect(ui.row("Entries", "tombstone")).toContainText("customer-7");
  await expect(page.getByText("kafka.")).toHaveCount(0);
  await ui.inspect("partition-entries");
});

test("an incomplete search says so, and can be continued", async ({ ui, page, cluster }) => {
  await create(cluster, "haystack", 2);
  await cluster.append("haystack~1", [record("needle", "found")]);
  // The first answer is that of a node that has run out of time.
  await page.route(
    "**/TopicRecords",
    async (route) => {
      await page.clock.setFixedTime(Date.now() + 60_000);
      const counts = { scanned: 0, matched: 0, missingField: 0, notJson: 0, failed: 0 };
      await route.fulfill({ json: { records: [], counts, undecided: 0, rest: [{ partition: 1, from: "1", to: "2" }] } });
    },
    { times: 1 },
  );
  await ui.open("topic?name=haystack&key=needle");
  await expect(page.getByText("The search is incomplete: 1 offset in 1 partition")).toBeVisible();
  await expect(page.getByText("No match so far")).toBeVisible();
  await ui.button("Continue the search").click();
  await expect(ui.rows("Records")).toHaveText([/found/]);
  await expect(page.getByText("The search is incomplete")).toBeHidden();
});

test("a live topic grows, gets a burst, and is created again", async ({ ui, page, cluster }) => {
  await create(cluster, "ticks", 8);
  await ui.open("topic?name=ticks&live=1");
  await expect(page.getByText("Waiting for records")).toBeVisible();
  await cluster.change(topics + "GrowTopic", { name: "ticks", partitions: 10 });
  for (const p of range(0, 9)) await cluster.append(`ticks~${p}`, [record(p, "tick")]);
  await expect(ui.rows("Records")).toHaveCount(10);
  await cluster.append("ticks~3", purchases(1, 1000));
  await expect(page.getByText("the live tail has skipped to the newest")).toBeVisible();
  await expect(ui.rows("Records").last()).toContainText('"order":1000,');
  await cluster.change(topics + "DeleteTopic", { name: "ticks" });
  await create(cluster, "ticks", 2);
  await cluster.append("ticks~1", [record("k", "second life")]);
  await expect(ui.rows("Records")).toHaveText([/second life/]);
  await expect(page.getByText("The topic that you opened was deleted.")).toBeVisible();

  await ui.go("log?name=ticks~1");
  await expect(ui.rows("Entries")).toHaveCount(1);
  await expect(page.getByText("that you opened")).toBeHidden();
  await cluster.change(topics + "DeleteTopic", { name: "ticks" });
  await create(cluster, "ticks", 2);
  await expect(page.getByText("The log that you opened was deleted.")).toBeVisible();
});

test("a live topic with journals outlasts a writer", async ({ ui, cluster }) => {
  const settings = [
    { name: "wpd.durability", value: "journal" },
    { name: "wpd.encrypt", value: "true" },
  ];
  await cluster.change(topics + "CreateTopic", { name: "payments", partitions: 3, settings });
  for (const p of range(0, 2)) await cluster.append(`payments~${p}`, [record(p, "before")]);
  const { writer } = await cluster.log("payments~0");
  await ui.open("topic?name=payments&live=1", { node: writer === "n1" ? "n2" : "n1" });
  await expect(ui.rows("Records")).toHaveCount(3);
  expect(await cluster.kill(writer)).toBe("SIGKILL");
  await cluster.wpd(["append", "payments~0"], "after\n");
  await expect(ui.rows("Records")).toHaveText([/before/, /before/, /before/, /after/]);
});

test("create, change, fork and delete a topic", async ({ ui, page, cluster }) => {
  await ui.open("topics");
  await ui.button("Create topic").click();
  await ui.fill({ Name: "shop..carts", Partitions: "3", "Retention age": "7d", "Other settings": "no.such=1" });
  await ui.button("Create").click();
  await expect(ui.dialog().getByRole("alert")).toContainText("no.such");
  await ui.fill({ "Other settings": "max.message.bytes=2097152" });
  await ui.inspect("topic-create");
  await ui.submit("Create");
  await expect(ui.title()).toHaveText("shop/carts");
  await cluster.append("shop/carts~1", purchases(1, 150));

  await ui.link("Partitions").click();
  await ui.button("Add partitions").click();
  await ui.submit("Add");
  await expect(ui.rows("Partitions")).toHaveCount(4);
  await ui.inspect("topic-partitions");

  await ui.link("Settings").click();
  await ui.button("Edit settings").click();
  await ui.field("Cleanup").selectOption("compact,delete");
  await ui.fill({ "Tombstone age": "2h" });
  await expect(ui.dialog()).toContainText("With compaction by key, this releases up to 150 records");
  await ui.fill({ "Type the topic's name to confirm": "shop/carts" });
  await ui.inspect("topic-edit");
  await ui.submit("Save");
  await expect(ui.row("Settings", "delete.retention.ms")).toContainText("7200000 (2h)");
  await expect(ui.row("Settings", "retention.ms")).toContainText("604800000 (7d)");
  await ui.inspect("topic-settings");
  await cluster.wpd(["gc", "run", "--wait"]);
  await ui.link("Records").click();
  await expect(ui.rows("Records")).toHaveCount(50);

  await cluster.wpd(["group", "reset", "checkout", "--topic", "shop/carts", "--to", "earliest"]);
  await ui.button("Fork").click();
  await ui.fill({ Name: "carts-test", "Groups to copy": "checkout=checkout-test" });
  await ui.inspect("topic-fork");
  await ui.submit("Fork");
  await expect(ui.title()).toHaveText("carts-test");
  await expect(ui.rows("Records")).toHaveCount(50);
  await ui.link("Groups").click();
  await expect(ui.link("checkout-test")).toBeVisible();
  await expect(ui.link("checkout")).toBeHidden();
  await ui.inspect("topic-groups");

  await ui.button("Delete").click();
  await ui.fill({ "Type the topic's name to confirm": "carts-test" });
  await ui.submit("Delete");
  await expect(ui.title()).toHaveText("Topics");
  await expect(ui.rows("Topics").first()).toBeVisible();
  await ui.inspect("topics");
  await ui.go("topic?name=carts-test");
  await expect(page.getByText("There is no topic of this name")).toBeVisible();
});

test("settings that were changed elsewhere are not overwritten", async ({ ui, cluster }) => {
  await create(cluster, "contested", 1);
  for (const [i, view] of ["topic", "log"].entries()) {
    const link = `${view}?name=contested&tab=settings`;
    await (i === 0 ? ui.open(link) : ui.go(link));
    await ui.button("Edit settings").click();
    await cluster.wpd(["topic", "set", "contested", "--retention-age", `${30 + i}d`]);
    await ui.fill({ "Retention age": "1d" });
    await ui.button("Save").click();
    await expect(ui.dialog().getByRole("alert")).toContainText("changed elsewhere");
  }
});

test("a fork at an earlier time shows its warnings", async ({ ui, cluster }) => {
  await create(cluster, "visits", 2);
  await cluster.append("visits~0", [record("k", "early")]);
  await ui.open("topic?name=visits");
  const at = new Date().toISOString();
  await ui.button("Fork").click();
  await cluster.append("visits~0", [record("k", "late")]);
  await cluster.wpd(["group", "reset", "ahead", "--topic", "visits", "--to", "latest"]);
  await ui.fill({ Name: "visits-then", At: at, "Groups to copy": "ahead=ahead-then" });
  await ui.dialog().getByRole("button", { name: "Fork" }).click();
  await expect(ui.dialog()).toContainText(/Created visits-then.*ahead/);
  await ui.submit("Open it");
  await expect(ui.rows("Records")).toHaveText([/early/]);
  await ui.go("topics?q=visits");
  await expect(ui.rows("Topics").filter({ hasText: "fork" })).toHaveText([/visits-then/]);
});

test("the first screen of 1,000 partitions", async ({ ui, page, cluster }) => {
  await create(cluster, "wide", 1000);
  await Promise.all(range(0, 999).map((p) => cluster.append(`wide~${p}`, purchases(1, 100))));
  await cluster.append("wide~500", [record("last", "the newest")]);
  await ui.open("topics?q=no-such-topic");
  const times = [];
  for (let i = 0; i < 5; i++) {
    await page.goto("about:blank");
    await page.goto(`${cluster.origin("n1")}/ui/#/topic?name=wide`);
    const shown = await page.waitForFunction(
      () => document.querySelector("tbody tr:last-child")?.textContent.includes("the newest") && performance.now(),
    );
    times.push(Math.round(Number(await shown.jsonValue())));
  }
  await expect(ui.rows("Records")).toHaveCount(100);
  const calls = await page.evaluate(() =>
    performance.getEntriesByType("resource").map(({ name, duration }) => `${name.replace(/.*\//, "")} ${Math.round(duration)}`),
  );
  console.log(`The requests of the last load, in ms: ${calls.join(", ")}`);
  console.log(`From navigation to the newest record, in ms: ${times.join(", ")}`);
  await cluster.change(topics + "DeleteTopic", { name: "wide" });
});
