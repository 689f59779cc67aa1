import { expect, orders, test } from "./fixtures";

test("signing in and out", async ({ ui, page, cluster }) => {
  await page.goto(`${cluster.origin("n1")}/ui`);
  await expect(ui.title()).toHaveText("Sign in");
  await ui.field("Token").fill("wpd_wrong");
  await ui.button("Sign in").click();
  await expect(page.getByRole("alert")).toContainText("unknown token");
  await ui.inspect("sign-in");

  await ui.signIn(cluster.root);
  await expect(ui.title()).toHaveText("Overview");
  await page.reload();
  await expect(ui.title()).toHaveText("Overview");
  expect(page.url() + (await page.content())).not.toContain(cluster.root);
  expect(await page.context().cookies()).toEqual([]);

  await ui.button("Use the dark theme").click();
  await page.reload();
  await expect(ui.button("Use the light theme")).toBeVisible();

  await ui.button("Sign out").click();
  await page.reload();
  await expect(ui.title()).toHaveText("Sign in");
});

test("a token sees and does only what it may", async ({ ui, page, cluster }) => {
  await cluster.create("team/orders", orders(1, 3));
  await cluster.create("payroll", [{ data: "salary" }]);
  await ui.open("", { token: await cluster.token("reader", "read:team/*") });
  await expect(ui.rows("Logs")).toHaveText([/team\/orders/]);
  for (const absent of [ui.link("Overview"), ui.link("Cluster"), ui.button("Create log")]) await expect(absent).toBeHidden();
  await ui.field("Search logs").fill("payroll");
  await expect(page.getByText("No log matches")).toBeVisible();

  await ui.go("cluster");
  await expect(ui.title()).toHaveText("Not allowed");
  await ui.go("log?name=payroll");
  await expect(page.getByRole("alert")).toContainText("has no permission");
  await expect(page.getByText("salary")).toBeHidden();
  await ui.inspect("not-allowed");

  await ui.go("log?name=team/orders&tab=settings");
  await expect(ui.region("Holds")).toBeVisible();
  for (const name of ["Append", "Fork", "Trim", "Delete", "Edit settings", "Add hold"])
    await expect(ui.button(name)).toBeHidden();

  await ui.go("log?name=team/orders&live=1");
  await expect(ui.lsns()).toHaveText(["1", "2", "3"]);
  await cluster.wpd(["token", "revoke", "reader"]);
  await expect(ui.title()).toHaveText("Sign in");
  await expect(page.getByRole("alert")).toContainText("revoked");
  await expect(ui.lsns()).toHaveCount(0);
});

test("a token with metrics sees the cluster, but no log and no action", async ({ ui, page, cluster }) => {
  await cluster.create("unseen");
  await ui.open("cluster", { token: await cluster.token("monitor", "metrics") });
  await expect(ui.rows("Members")).toHaveCount(3);
  await expect(ui.region("Garbage collection")).toContainText("Last collection");
  await expect(page.getByRole("button", { name: /Drain|Pause|Run now/ })).toHaveCount(0);
  await ui.link("Logs").click();
  await expect(page.getByText("No logs yet")).toBeVisible();
});

test("entries, headers and names stay text", async ({ ui, page, cluster, misdeeds }) => {
  const script = "<script>alert(1)</script>";
  const image = "<img src=x onerror=alert(2)>";
  await cluster.create("markup", [{ data: script, headers: { [image]: script } }, { data: JSON.stringify({ [script]: image }) }]);
  await cluster.wpd(["append", "markup", "--producer", script], "x\n");
  const main = page.getByRole("main");
  const elements = main.locator("script, img");

  await ui.open("log?name=markup");
  await expect(ui.rows("Entries").first().getByRole("cell", { name: script, exact: true })).toBeVisible();
  await expect(ui.rows("Entries").first().getByRole("listitem")).toContainText([image]);
  await expect(ui.rows("Entries").first().getByRole("listitem")).toContainText([script]);
  await expect(elements).toHaveCount(0);
  await ui.button("JSON").click();
  await expect(ui.rows("Entries").nth(1)).toContainText(`"${script}": "${image}"`);
  await expect(elements).toHaveCount(0);
  await ui.link("Clients").click();
  await expect(ui.row("Producers", script)).toBeVisible();
  await ui.go(`log?name=${encodeURIComponent(image)}`);
  await expect(ui.title()).toHaveText(image);
  await expect(elements).toHaveCount(0);
  expect(misdeeds).toEqual([]);

  // If markup did get into the page, the policy would stop it, and these tests would notice.
  await page.evaluate(() => document.body.append(Object.assign(document.createElement("script"), { text: "alert(3)" })));
  await expect.poll(() => misdeeds).toEqual(["violation of script-src-elem"]);
  misdeeds.length = 0;
});
