import { expect, orders, test } from "./fixtures";

test("consumers by lag, and a reset", async ({ ui, cluster }) => {
  await cluster.create("lag/orders", orders(1, 50));
  await cluster.create("lag/mail", orders(1, 20));
  await cluster.wpd(["cursor", "set", "lag/orders", "billing", "41"]);
  await cluster.wpd(["cursor", "set", "lag/orders", "audit", "51"]);
  await cluster.wpd(["cursor", "set", "lag/mail", "sender", "6"]);
  await ui.open("logs");
  await ui.link("Consumers").click();
  await ui.field("Search consumers").fill("lag/");
  await expect(ui.rows("Consumers")).toHaveText([/^sender.*15 entries/, /^billing.*10 entries/, /^audit.*up to date/]);
  await ui.inspect("consumers");

  await ui.button("Reset audit of lag/orders").click();
  await ui.fill({ To: "99" });
  await ui.button("Reset").click();
  await expect(ui.dialog().getByRole("alert")).toContainText("tail");
  await ui.inspect("consumers-reset");
  await ui.fill({ To: "earliest" });
  await ui.submit("Reset");
  await expect(ui.rows("Consumers")).toHaveText([/^audit.*50 entries/, /^sender/, /^billing/]);
});

test("Kafka groups by lag", async ({ ui, cluster }) => {
  await cluster.create("grouped/orders", orders(1, 50));
  await cluster.wpd(["cursor", "set", "grouped/orders", "export", "tail"]);
  for (const [name, to] of Object.entries({ "<b>billing</b>": "40", search: "latest", fraud: "earliest" })) {
    await cluster.wpd(["group", "reset", name, "--topic", "grouped/orders", "--to", to]);
  }
  await ui.open("consumers");
  await ui.field("Search consumers").fill("grouped");
  await expect(ui.rows("Kafka groups")).toHaveText([/^fraud.*50 records/, /^<b>billing<\/b>.*10 records/, /^search.*up to date/]);
  await ui.inspect("consumers-groups");
});
