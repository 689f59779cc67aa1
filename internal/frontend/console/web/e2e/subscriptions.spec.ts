import { expect, orders, test } from "./fixtures";

test("a subscription's stuck entry is shown and skipped", async ({ ui, page, cluster }) => {
  await cluster.create("job/mail", orders(1, 3));
  await cluster.create("quiet/orders");
  await cluster.subscription("idle/pull", { log: "quiet/orders", wait: "0s" });
  const { receipt } = JSON.parse(await cluster.subscription("sender/pull", { prefix: "job/" })) as { receipt: string };
  const error = "<img src=x onerror=alert(1)> has no mailbox";
  await cluster.subscription("sender/answer", { prefix: "job/", receipt, outcome: "retry", delay: "1h", error });

  await ui.open("consumers", { token: await cluster.token("operator", "read,cursor:job/*", "read,cursor:quiet/*") });
  await expect(ui.rows("Subscriptions")).toHaveText([/^senderjob\/\*(at least )?3.*1–$/, /^idlequiet\/orders0–0–$/]);
  await ui.inspect("consumers-subscriptions");
  await ui.field("Search consumers").fill("job/");
  await expect(ui.rows("Subscriptions")).toHaveCount(1);

  await ui.link("sender").click();
  await expect(ui.title()).toHaveText("sender");
  await expect(ui.rows("Stuck entries").getByRole("cell")).toHaveText(["job/mail", "1", "1", error, /^\d{4}-/, "Skip"]);
  await ui.inspect("subscription");

  await ui.button("Skip LSN 1 of job/mail").click();
  await ui.inspect("subscription-skip");
  await ui.submit("Skip");
  await expect(page.getByText("No entry is stuck")).toBeVisible();
  await expect(ui.region("State")).toContainText("Skipped1");
  const next = JSON.parse(await cluster.subscription("sender/pull", { prefix: "job/" })) as { lsn: number; receipt: string };
  expect(next.lsn).toBe(2);

  // The dialog's command does the same.
  await cluster.subscription("sender/answer", { prefix: "job/", receipt: next.receipt, outcome: "retry", delay: "1h" });
  await ui.button("Skip LSN 2 of job/mail").click();
  await cluster.shell(await ui.dialog().getByRole("code").innerText());
  await ui.button("Cancel").click();
  await expect(ui.region("State")).toContainText("Skipped2");

  await cluster.shell((await ui.region("State").getByRole("code").innerText()).replace(" show ", " delete "));
  await expect(page.getByText("There is no such subscription")).toBeVisible();
});
