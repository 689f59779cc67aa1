import { expect, orders, test } from "./fixtures";

test("a cycle empties the trash only after a question", async ({ ui, cluster }) => {
  await cluster.create("gc/deleted", orders(1, 3));
  await cluster.wpd(["log", "delete", "gc/deleted", "--yes"]);
  const status = () => cluster.call<{ collectedMicros: string; trashItems: string }>("wpd.admin.v1.GCService/GetGCStatus", {});
  const before = await status();

  await ui.open("overview");
  await ui.button("Measure storage").click();
  await expect(ui.region("Monthly cost")).toContainText(/[1-9].*B of that is kept only for the trash/);

  await ui.link("Cluster").click();
  await ui.button("Run now").click();
  await expect.poll(async () => (await status()).collectedMicros).not.toBe(before.collectedMicros);
  expect((await status()).trashItems).toBe(before.trashItems);

  await ui.button("Empty the trash").click();
  await expect(ui.dialog()).toContainText(/removes \d+ items? from the trash for good/);
  await ui.dialog().getByRole("button", { name: "Empty and run" }).click();
  await expect(ui.region("Garbage collection")).toContainText("0 items, kept for");
});
