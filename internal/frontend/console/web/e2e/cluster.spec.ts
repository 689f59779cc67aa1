import { names } from "./cluster";
import { expect, orders, test } from "./fixtures";

test("the overview covers the whole cluster", async ({ ui, page, cluster }) => {
  await cluster.create("traffic", orders(1, 1));
  await cluster.wpd(["cluster", "move", "traffic", "n2"]);
  await ui.open("overview");
  await expect(page.getByText("Healthy")).toBeVisible();
  await expect(page.getByText("3 of 3")).toBeVisible();
  await expect(ui.row("Nodes", "leader")).toHaveCount(1);

  // n1 serves the page, and n2 takes the appends.
  await expect(async () => {
    await cluster.append("traffic", orders(1, 200));
    await expect(ui.region("Appends")).toContainText(/entries [1-9]/, { timeout: 100 });
    await expect(ui.region("Bytes")).toContainText(/appended [1-9]/, { timeout: 100 });
    await expect(ui.region("Append latency")).toContainText(/p99 \d/, { timeout: 100 });
    await expect(ui.region("Store requests")).toContainText(/creates (0\.\d*)?[1-9]/, { timeout: 100 });
  }).toPass({ intervals: [100], timeout: 60_000 });

  // A new page has what happened while no page was open.
  await page.goto("about:blank");
  const left = Date.now() / 1000;
  const history = async () =>
    (await cluster.call<{ history: { time: number }[] }>("console/Overview", { historyFrom: left })).history;
  await expect.poll(async () => (await history()).length, { intervals: [6000] }).toBeGreaterThan(0);
  const answer = page.waitForResponse((response) => response.request().postData() === '{"historyFrom":0}');
  await page.goto(`${cluster.origin("n1")}/ui/#/overview`);
  const points = ((await (await answer).json()) as { history: { time: number; entriesPerSecond: number }[] }).history;
  expect(points.some((point) => point.entriesPerSecond > 0)).toBe(true);
  expect(points.at(-1)?.time).toBeGreaterThan(left);

  await ui.button("Measure storage").click();
  await expect(ui.region("Monthly cost")).toContainText(/Total.*\$\d/);
  await expect(ui.region("Backup")).toContainText("None is recorded");
  await ui.inspect("overview");
});

test("drain, fill and garbage collection", async ({ ui, cluster }) => {
  await cluster.create("moved", orders(1, 1));
  await cluster.wpd(["cluster", "move", "moved", "n3"]);
  await ui.open("cluster");
  await expect(ui.rows("Members")).toHaveText(names.map((name) => new RegExp(`^${name}serving.*held`)));
  await ui.inspect("cluster");
  await ui.row("Members", "n3").getByRole("link").click();
  await expect(ui.row("Logs", "moved")).toContainText("n3");

  await ui.link("Cluster").click();
  await ui.button("Drain n3").click();
  await expect(ui.dialog()).toContainText("appends go on");
  await ui.submit("Drain");
  await expect(ui.row("Members", "n3")).toContainText("draining");
  await cluster.append("moved", orders(2, 2));
  expect(["n1", "n2"]).toContain((await cluster.log("moved")).writer);
  await ui.button("Fill n3").click();
  await ui.submit("Fill");
  await expect(ui.row("Members", "n3")).toContainText("serving");

  const status = () => cluster.call<{ paused: boolean; collectedMicros: string }>("wpd.admin.v1.GCService/GetGCStatus", {});
  await ui.button("Pause").click();
  await expect(ui.region("Garbage collection")).toContainText("paused");
  expect((await status()).paused).toBe(true);
  await ui.button("Resume").click();
  const before = Number((await status()).collectedMicros);
  await ui.button("Run now").click();
  await expect.poll(async () => Number((await status()).collectedMicros)).toBeGreaterThan(before);
});
