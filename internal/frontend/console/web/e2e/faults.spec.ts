import { expect, orders, range, test, type Console } from "./fixtures";

/** Expects exactly the entries "entry 1" to "entry last", each at its LSN. */
async function expectEntries(ui: Console, last: number) {
  await expect(ui.lsns()).toHaveText(range(1, last));
  await expect(ui.rows("Entries").getByRole("cell", { name: /^entry / })).toHaveText(range(1, last).map((n) => `entry ${n}`));
}

const lines = (first: number, last: number) => range(first, last).map((n) => `entry ${n}`);

for (const durability of ["bucket", "journal"]) {
  test(`live tail through a kill of the writer, with ${durability} durability`, async ({ ui, page, cluster }) => {
    const log = `tail/${durability}`;
    await cluster.wpd(["log", "create", log, "--durability", durability]);
    const producer = cluster.command(["append", log]);
    const send = (first: number, last: number) => producer.child.stdin?.write(lines(first, last).join("\n") + "\n");
    try {
      send(1, 10);
      await expect.poll(async () => (await cluster.log(log)).tailLsn).toBe("11");
      const { writer } = await cluster.log(log);
      await ui.open(`log?name=${log}&live=1`, { node: writer === "n1" ? "n2" : "n1" });
      await expectEntries(ui, 10);
      send(11, 30);
      await expectEntries(ui, 30);

      expect((await cluster.log(log)).writer).toBe(writer);
      send(31, 50); // these are in flight
      expect(await cluster.kill(writer)).toBe("SIGKILL");
      send(51, 70);
      await expectEntries(ui, 70);
      await expect(page.getByText(/^Written by n\d/)).not.toContainText(writer);
      await expect(page.getByRole("status").filter({ hasText: "Live" })).toBeVisible();
      producer.child.stdin?.end();
      await producer;
      expect((await cluster.wpd(["read", log])).split("\n")).toEqual(lines(1, 70));
      if (durability === "journal") return;

      await ui.inspect("live-tail");
      await ui.link("Overview").click();
      await expect(ui.region("Problems")).toContainText(`Node ${writer} does not answer`);
      await expect(ui.row("Nodes", writer)).toContainText("unreachable");
      await ui.inspect("overview-dead-node");
      await ui.link("Cluster").click();
      await expect(ui.region("Garbage collection")).toContainText(`Node ${writer} does not answer.`);
      await expect(page.getByRole("main")).not.toContainText(/rpc error|dial tcp/);
      await ui.inspect("cluster-dead-node");
    } finally {
      producer.child.kill();
    }
  });
}

test("the node that serves the page dies and comes back", async ({ ui, page, cluster }) => {
  const add = (first: number, last: number) => cluster.wpd(["append", "survivor"], lines(first, last).join("\n") + "\n");
  await cluster.create("survivor");
  await add(1, 5);
  const overview = page.waitForResponse(/Overview$/); // it tells the page of the other nodes
  await ui.open("log?name=survivor&live=1", { node: "n3" });
  await expectEntries(ui, 5);
  await (await overview).finished();

  expect(await cluster.kill("n3")).toBe("SIGKILL");
  const notice = page.getByRole("alert").filter({ hasText: "Node n3 does not answer" });
  await expect(notice).toBeVisible();
  await expect(page.getByText("Reconnecting…")).toBeVisible();
  await expect(notice.getByRole("link", { name: "n1" })).toHaveAttribute(
    "href",
    page.url().replace(cluster.origin("n3"), cluster.origin("n1")),
  );
  await ui.inspect("node-gone");

  await add(6, 10);
  await cluster.startAll();
  await add(11, 15);
  await expectEntries(ui, 15);
  await expect(page.getByRole("alert")).toHaveCount(0);
});

test("without a majority, the overview says so", async ({ ui, page, cluster }) => {
  await cluster.create("stranded", orders(1, 1));
  await ui.open("overview");
  await expect(page.getByText("Healthy")).toBeVisible();
  await Promise.all([cluster.kill("n2"), cluster.kill("n3")]);
  await expect(ui.region("Problems")).toContainText("The cluster has no leader");
  await expect(page.getByText("Critical")).toBeVisible();
  await ui.inspect("overview-no-leader");
  await ui.link("Cluster").click();
  await ui.button("Drain n1").click();
  await expect(ui.dialog()).toContainText("No other node is known to take its logs");
  await ui.inspect("drain-last-node");
  await ui.button("Cancel").click();
  await ui.link("Logs").click();
  await expect(page.getByText("Node n1 knows of no leader")).toBeVisible();
  await expect(ui.rows("Logs").filter({ hasText: "stranded" })).toContainText("may be out of date");
  await ui.link("stranded").click();
  await expect(page.getByText("its tail cannot be confirmed")).toBeVisible();
  await expect(ui.lsns()).toHaveText(["1"]);
  await ui.inspect("log-no-leader");

  await ui.link("Overview").click();
  await cluster.startAll();
  await expect(page.getByText("Healthy")).toBeVisible();
});
