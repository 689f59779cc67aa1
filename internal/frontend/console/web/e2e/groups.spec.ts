import type { Cluster } from "./cluster";
import { expect, orders, test } from "./fixtures";
import { KafkaClient } from "./kafka";

/** Each of the first four partitions gets 100 records more than the one before. */
async function createTopic(cluster: Cluster, name: string, partitions: number) {
  await cluster.change("wpd.log.v1.TopicService/CreateTopic", { name, partitions });
  for (let p = 0; p < Math.min(partitions, 4); p++) await cluster.append(`${name}~${p}`, orders(1, 100 * (p + 1)));
}

const commit = (cluster: Cluster, name: string, offset: number, ...topics: string[]) =>
  cluster.call("wpd.log.v1.GroupService/ResetGroup", { name, offset, topics: topics.map((topic) => ({ topic })) });

test("members of both protocols, lag and its history", async ({ ui, page, cluster }) => {
  await createTopic(cluster, "charges", 4);
  await createTopic(cluster, "refunds", 2);
  await commit(cluster, "ledger", 40, "charges", "refunds");
  await cluster.change("wpd.log.v1.LogService/TrimLog", { logId: (await cluster.log("charges~1")).id, beforeLsn: 51 });
  await new KafkaClient(cluster, "ledger-1").joinClassic("ledger", "charges", [0, 1, 3]);

  await ui.open("topic?name=charges&tab=groups", { node: "n2" });
  await expect(ui.rows("Kafka groups")).toHaveText([/^ledger.*trimmed840 records/]);
  await ui.link("ledger").click();
  await expect(page.getByText("Classic protocol")).toBeVisible();
  await expect(ui.rows("Members")).toHaveText([/^ledger-1.*charges: 0-1, 3580$/]);
  await expect(ui.rows("Partitions").nth(1).getByRole("cell")).toHaveText([
    "charges",
    "1",
    "ledger-1",
    "50",
    "40",
    "200",
    "10 trimmed160",
  ]);
  await expect(ui.region("Lag")).toContainText("1.06k");
  await cluster.append("refunds~0", orders(1, 500));
  await expect(ui.region("Lag")).toContainText("1.56k");
  await ui.inspect("group");
  await ui.button("Only this topic: refunds").click();
  await expect(ui.region("Lag in refunds")).toContainText("720");
  await ui.button("Reset offsets").click();
  await expect(ui.dialog()).toContainText("Stop its consumers first");
  await ui.button("Cancel").click();

  await new KafkaClient(cluster, "risk-1").joinConsumer("risk", "charges");
  await ui.go("group?name=risk");
  await expect(page.getByText("Consumer protocol")).toBeVisible();
  await expect(ui.rows("Members")).toHaveText([/^risk-1.*charges: 0-3/]);
  await expect(ui.rows("Topics")).toHaveText([/nothing committed/]);
  await ui.inspect("group-consumer-protocol");

  await ui.button("Sign out").click();
  await ui.signIn(await cluster.token("refunds-only", "group:ledger", "read:refunds"));
  await expect(page.getByRole("alert")).toContainText("risk");
  await ui.go("group?name=ledger");
  await expect(ui.region("Lag")).toContainText("720");
  await expect(page.getByRole("main")).not.toContainText("charges");
  await expect(ui.button("Reset offsets")).toBeVisible();

  await ui.button("Sign out").click();
  await ui.signIn(await cluster.token("group-monitor", "describe:*"));
  await ui.go("group?name=ledger");
  await expect(ui.region("Lag")).toBeVisible();
  await expect(ui.button("Reset offsets")).toBeHidden();
  await expect(ui.button("Delete")).toBeHidden();
});

test("a reset applies its preview, whatever the group is called", async ({ ui, page, cluster }) => {
  const [name, shown] = ["../a b&<i>%2F+\u202egpj", "../a b&<i>%2F+\\u202egpj"];
  await createTopic(cluster, "eu/parcels", 2);
  await commit(cluster, name, 40, "eu..parcels");
  await ui.open("consumers?q=parcels");
  await ui.link(shown).click();
  await expect(page).toHaveTitle(`${shown} · wpd`);
  await ui.button("Reset offsets").click();
  await ui.fill({ To: "earliest" });
  await ui.button("Preview").click();
  await expect(ui.dialog()).toContainText("reads 80 again");
  await ui.fill({ To: "latest" });
  await expect(ui.button("Reset")).toBeDisabled();
  await ui.button("Preview").click();
  await expect(ui.dialog()).toContainText("skips 220 records");
  await ui.inspect("group-reset");
  expect(await page.content()).not.toContain("\u202e");

  await commit(cluster, name, 50, "eu..parcels");
  await ui.button("Reset").click();
  await expect(ui.dialog().getByRole("alert")).toContainText("has changed since the preview");
  await ui.button("Preview").click();
  await expect(ui.dialog()).toContainText("skips 200 records");
  await cluster.append("eu/parcels~0", orders(1, 7));
  await ui.submit("Reset");
  await expect(ui.row("Topics", "7 records")).toBeVisible();

  await ui.button("Delete").click();
  await ui.submit("Delete");
  await expect(ui.title()).toHaveText("Consumers");
  await page.goBack();
  await expect(page.getByText("There is no group of this name")).toBeVisible();
});

test("a group with 1,000 partitions", async ({ ui, page, cluster }) => {
  await createTopic(cluster, "meters", 1000);
  await commit(cluster, "metering", 0, "meters");
  await ui.open("group?name=metering");
  await expect(page.getByText("1 to 50 of 1,000 partitions")).toBeVisible();
  await ui.button("Lag").click();
  await expect(ui.rows("Partitions").first()).toHaveText(/^meters3.*400$/);
  await ui.button("Reset offsets").click();
  await ui.fill({ To: "latest" });
  await ui.button("Preview").click();
  await expect(ui.dialog()).toContainText("in 1,000 partitions. The group skips 1,000 records");
  await page.setViewportSize({ width: 1280, height: 600 });
  await expect(ui.button("Reset")).toBeInViewport({ ratio: 1 });
  await ui.submit("Reset");
  await expect(ui.row("Topics", "up to date")).toBeVisible();
  await cluster.change("wpd.log.v1.TopicService/DeleteTopic", { name: "meters" });
  await expect(ui.region("Topics")).toContainText("No topics");
});

test("open transactions", async ({ ui, cluster }) => {
  await createTopic(cluster, "transfers", 2);
  for (const id of ["transfer-b", "transfer-a"]) await new KafkaClient(cluster, "bank").beginTransaction(id, "transfers");
  await ui.open("consumers");
  await expect(ui.rows("Open transactions")).toHaveText([/^transfer-bopen/, /^transfer-aopen/]);
  await ui.inspect("transactions");
  await ui.button("Sign out").click();
  await ui.signIn(await cluster.token("one-transfer", "transaction:transfer-a", "read:transfers"));
  await expect(ui.rows("Open transactions")).toHaveText([/^transfer-a/]);
  await ui.button("Details of transfer-a").click();
  await expect(ui.dialog()).toContainText("transfers~0");
  await ui.inspect("transaction-details");
  await ui.submit("Abort transaction");
  await expect(ui.region("Open transactions")).toContainText("No open transactions");
});

test("a group that has committed in only some assigned partitions is not up to date", async ({ ui, cluster }) => {
  await createTopic(cluster, "returns", 3);
  const topics = [{ topic: "returns", partitions: [0] }];
  await cluster.call("wpd.log.v1.GroupService/ResetGroup", { name: "restock", offset: 100, topics });
  await new KafkaClient(cluster, "restock-1").joinClassic("restock", "returns", [0, 1, 2]);
  await ui.open("group?name=restock");
  await expect(ui.rows("Topics")).toHaveText([/no commit in 2 partitions/]);
  await expect(ui.region("Topics")).not.toContainText("up to date");
});
