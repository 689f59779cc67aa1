import { expect, orders, range, test } from "./fixtures";

test("the list with 10,000 logs", async ({ ui, page, cluster }) => {
  test.slow();
  const all = range(0, 9999).map((n) => `tenant/${n.padStart(4, "0")}`);
  const left = all.values(); // the workers share it
  await Promise.all(
    range(1, 64).map(async () => {
      for (const name of left) await cluster.create(name);
    }),
  );
  await cluster.append("tenant/0001", orders(1, 500));
  const listed = page.getByRole("table", { name: "Logs", exact: true }).getByRole("link");

  // The list is quick because the page never gets more than it shows.
  const answers: Promise<number>[] = [];
  page.on("requestfinished", (request) => answers.push(request.sizes().then((sizes) => sizes.responseBodySize)));

  await ui.open("logs?q=tenant/");
  await expect(page.getByText("1 to 50 of 10,000 logs")).toBeVisible();
  await expect(listed).toHaveText(all.slice(0, 50));
  await expect(ui.row("Logs", "tenant/0001")).toContainText("500");
  await ui.inspect("logs");
  await ui.button("Next").click();
  await expect(listed).toHaveText(all.slice(50, 100));
  await ui.go("logs?q=tenant/&page=200");
  await expect(listed).toHaveText(all.slice(-50));
  await expect(ui.button("Next")).toBeDisabled();
  await ui.button("Previous").click();
  await expect(listed).toHaveText(all.slice(-100, -50));

  await ui.field("Search logs").fill("NT/987");
  await expect(listed).toHaveText(all.slice(9870, 9880));
  await ui.link("tenant/9876").click();
  await expect(ui.title()).toHaveText("tenant/9876");
  await page.goBack();
  await expect(ui.field("Search logs")).toHaveValue("NT/987");
  expect(Math.max(...(await Promise.all(answers)))).toBeLessThan(100_000);
});

test("sorting, and the last append", async ({ ui, page, cluster }) => {
  await cluster.create("sorted/a", orders(1, 2));
  await cluster.create("sorted/b", orders(1, 3));
  await cluster.create("sorted/c", orders(1, 1));
  await cluster.create("sorted/d");
  const listed = page.getByRole("table", { name: "Logs", exact: true }).getByRole("link");
  await ui.open("logs?q=sorted/");
  await expect(ui.row("Logs", "sorted/a")).toContainText(/\d\d:\d\d:\d\d.*\d\d:\d\d:\d\d/);
  for (const [column, order] of [
    ["Entries", "bacd"],
    ["Entries", "dcab"],
    ["Name", "abcd"],
    ["Last append", "cbad"],
  ] as const) {
    await ui.button(column).click();
    await expect(listed).toHaveText(Array.from(order, (letter) => `sorted/${letter}`));
  }
  await expect(page.getByRole("columnheader", { name: "Last append" })).toHaveAttribute("aria-sort", "descending");
  await ui.inspect("logs-sorted");
});
