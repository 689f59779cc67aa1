// Each test changes the state while a page or a dialog is open.

import { expect, orders, range, test } from "./fixtures";
import { KafkaClient } from "./kafka";

test("a limit that has come to release entries asks again", async ({ ui, cluster }) => {
  await cluster.create("late/limit", orders(1, 20));
  await cluster.wpd(["log", "hold", "late/limit", "audit"]);
  await ui.open("log?name=late/limit&tab=settings");
  await ui.button("Edit settings").click();
  await ui.fill({ "Retention age": "1ms" });
  await expect(ui.dialog()).toContainText("this releases no entries");

  await cluster.wpd(["log", "release", "late/limit", "audit"]);
  await ui.button("Save").click();
  await expect(ui.dialog()).toContainText(/this releases (up to )?20 entries/);
  await expect(ui.dialog().getByText("Nothing was changed")).toBeInViewport({ ratio: 1 });
  await expect(ui.button("Save")).toBeDisabled();
  expect(await cluster.log("late/limit")).toMatchObject({ configVersion: "1" });
  await ui.inspect("dialog-outdated");
  await ui.fill({ "Type the log's name to confirm": "late/limit" });
  await ui.submit("Save");
});

test("emptying the trash leaves an item that was not counted", async ({ ui, cluster }) => {
  for (const name of ["late/counted", "late/uncounted"]) await cluster.create(name, orders(1, 1));
  await cluster.wpd(["log", "delete", "late/counted", "--yes"]);
  await ui.open("cluster");
  await ui.button("Empty the trash").click();
  await expect(ui.dialog()).toContainText(/removes \d+ items? from the trash/);
  await cluster.wpd(["log", "delete", "late/uncounted", "--yes"]);
  await ui.submit("Empty and run");
  await ui.link("Trash").click();
  await expect(ui.rows("Trash")).toHaveText([/late\/uncounted/]);
});

test("a topic that has grown is not deleted unasked", async ({ ui, cluster }) => {
  await cluster.wpd(["topic", "create", "late/grown"]);
  await ui.open("topic?name=late/grown");
  await ui.button("Delete").click();
  await expect(ui.dialog()).toContainText("in 1 partition.");
  await ui.fill({ "Type the topic's name to confirm": "late/grown" });
  await cluster.wpd(["topic", "set", "late/grown", "--partitions", "3"]);
  await ui.dialog().getByRole("button", { name: "Delete" }).click();
  await expect(ui.dialog()).toContainText("Nothing was changed");
  await expect(ui.dialog()).toContainText("in 3 partitions.");
  await ui.submit("Delete");
});

test("a reset to the tail skips only the entries that were shown", async ({ ui, cluster }) => {
  await cluster.create("late/tail", orders(1, 10));
  await cluster.wpd(["cursor", "set", "late/tail", "slow", "3"]);
  await ui.open("consumers?q=late/tail");
  await ui.button("Reset slow of late/tail").click();
  await expect(ui.dialog()).toContainText("8 entries before the tail at LSN 11");
  await cluster.append("late/tail", orders(11, 40));
  await ui.fill({ To: "tail" });
  await ui.submit("Reset");
  await expect(ui.row("Consumers", "slow")).toContainText("30 entries");
});

test("a form keeps its input while its table is sorted anew", async ({ ui, page, cluster }) => {
  await cluster.create("sorted", orders(1, 1000));
  await cluster.append("sorted", orders(1001, 1500));
  await cluster.wpd(["cursor", "set", "sorted", "typed", "100"]);
  for (const name of ["b", "c"]) await cluster.wpd(["cursor", "set", "sorted", name, "200"]);
  await ui.open("consumers?q=sorted");
  await ui.button("Reset typed of sorted").click();
  await page.keyboard.type("12");
  for (const name of ["b", "c"]) await cluster.wpd(["cursor", "set", "sorted", name, "1"]);
  await expect(page.locator("tbody tr").last()).toContainText("typed"); // a modal dialog hides the table's role
  await page.keyboard.type("34");
  await ui.submit("Reset");
  await expect(ui.row("Consumers", "typed")).toContainText("267 entries");
});

test("a form outlasts its log, and leaves the successor alone", async ({ ui, page, cluster }) => {
  await cluster.create("reborn", orders(1, 1));
  await ui.open("log?name=reborn");
  await ui.button("Append").click();
  await ui.fill({ Data: "a long text" });
  await cluster.wpd(["log", "delete", "reborn", "--yes"]);
  await cluster.create("reborn");
  await expect(page.getByText("The log that you opened was deleted.")).toBeVisible();
  await expect(ui.field("Data")).toHaveValue("a long text");
  await ui.dialog().getByRole("button", { name: "Append" }).click();
  await expect(ui.dialog().getByRole("alert")).toBeVisible();
  expect(await cluster.log("reborn")).toMatchObject({ tailLsn: "1" });
});

test("a dialog stays until its late answer has come", async ({ ui, page }) => {
  const { promise: answered, resolve: answer } = Promise.withResolvers<undefined>();
  await page.route("**/CreateLog", (route) => answered.then(() => route.continue()));
  await ui.open("logs");
  await ui.button("Create log").click();
  await ui.fill({ Name: "late/answer" });
  await ui.button("Create").click();
  await expect(ui.button("Cancel")).toBeDisabled();
  for (let i = 0; i < 3; i++) await page.keyboard.press("Escape");
  await expect(ui.dialog()).toBeVisible();
  answer(undefined);
  await expect(ui.title()).toHaveText("late/answer");
});

test("records that are older than the header are read again or marked", async ({ ui, page, cluster }) => {
  await cluster.create("filling");
  await ui.open("topic?name=filling");
  await expect(page.getByText("no committed records")).toBeVisible();
  await cluster.append("filling", orders(1, 3));
  await expect(ui.rows("Records")).toHaveCount(3);
  await cluster.append("filling", orders(4, 5));
  await expect(page.getByText("before later changes")).toBeVisible();
  await ui.inspect("records-outdated");
  await ui.button("Read again").click();
  await expect(ui.rows("Records")).toHaveCount(5);
  await expect(page.getByText("before later changes")).toBeHidden();
});

test("entries behind an open transaction are marked, and reach a live tail", async ({ ui, page, cluster }) => {
  await cluster.create("withheld", orders(1, 2));
  await new KafkaClient(cluster, "slow").beginTransaction("slow", "withheld", "undecided");
  await cluster.append("withheld", orders(4, 5));
  const notice = page.getByText("The entries from LSN 3 on cannot be read yet");
  await ui.open("log?name=withheld&from=earliest");
  await expect(notice).toBeVisible();
  await ui.button("Live tail").click();
  await expect(page.getByRole("status").filter({ hasText: "Live" })).toBeVisible();
  await expect(ui.lsns()).toHaveText(range(1, 2));
  await expect(notice).toBeVisible();
  await ui.inspect("entries-withheld");

  await cluster.change("wpd.log.v1.TransactionService/AbortTransaction", { id: "slow" });
  await expect(ui.lsns()).toHaveText(["1", "2", "4", "5"]);
  await expect(notice).toBeHidden();
});

test("the overview of a node that hangs shows no state", async ({ ui, page }) => {
  await ui.open("overview");
  await expect(ui.row("Nodes", "n1")).toContainText("serving");
  await ui.button("Measure storage").click();
  await expect(ui.region("Monthly cost")).toContainText(/Measured.*\d\d:\d\d/);

  await page.route("**/api/**", () => undefined);
  await expect(page.getByText("No current answer")).toBeVisible({ timeout: 20_000 }); // a call times out after 30 s
  await expect(ui.row("Nodes", "n1")).toContainText("unknown");
  await ui.inspect("overview-hung");
});

test("what is typed is applied, whatever its case and spaces", async ({ ui, page, cluster }) => {
  await cluster.create("words", [{ data: "École" }, { data: "user=bob" }, { data: "other" }]);
  await ui.open("logs");
  await page.getByRole("searchbox").fill("words ");
  await expect(page).toHaveURL(/q=words/);
  await expect(ui.rows("Logs")).toHaveText([/words/]);
  await ui.link("words").click();
  await expect(ui.lsns()).toHaveText(range(1, 3));

  await ui.field("Filter").fill("école");
  await expect(page.getByText("not applied")).toBeVisible();
  await ui.button("Live tail").click();
  await expect(ui.lsns()).toHaveText(["1"]);
  await ui.field("Filter").fill("user=bob");
  await ui.button("Apply").click();
  await expect(ui.lsns()).toHaveText(["2"]);
});

test("a restored log says so, and has its size", async ({ ui, cluster }) => {
  await cluster.create("returned", orders(1, 50));
  await cluster.wpd(["log", "delete", "returned", "--yes"]);
  await cluster.wpd(["trash", "restore", "returned"]);
  await ui.open("logs?q=returned");
  await expect(ui.rows("Logs")).toHaveText([/^returnedrestored50[\d.]+ KiB/]);
});
