import { AxeBuilder } from "@axe-core/playwright";
import { test as base, expect, type Locator, type Page } from "@playwright/test";
import { join } from "node:path";
import { Cluster, names, type Entry } from "./cluster";

/** The console as a user sees it. Everything is found by its role or its label. */
export class Console {
  constructor(
    readonly page: Page,
    private readonly cluster: Cluster,
  ) {}

  /** Opens a view by its link, and signs in. */
  async open(view: string, { token = this.cluster.root, node = "n1" } = {}) {
    await this.page.goto(`${this.cluster.origin(node)}/ui/#/${view}`);
    await this.signIn(token);
  }

  async signIn(token: string) {
    await this.page.getByLabel("Token", { exact: true }).fill(token);
    await this.button("Sign in").click();
    await expect(this.button("Sign out")).toBeVisible();
  }

  /** Goes to another view without loading the page again. */
  async go(view: string) {
    await this.page.goto(new URL(`#/${view}`, this.page.url()).href);
  }

  button = (name: string) => this.page.getByRole("button", { name, exact: true });
  link = (name: string) => this.page.getByRole("link", { name, exact: true });
  region = (name: string) => this.page.getByRole("region", { name, exact: true });
  field = (name: string) => this.page.getByLabel(name, { exact: true });
  title = () => this.page.getByRole("heading", { level: 1 });
  dialog = () => this.page.getByRole("dialog");

  /** The rows of a table, without its head. */
  rows(table: string): Locator {
    return this.page.getByRole("table", { name: table, exact: true }).getByRole("rowgroup").last().getByRole("row");
  }

  row(table: string, text: string): Locator {
    return this.rows(table).filter({ has: this.page.getByRole("cell", { name: text, exact: true }) });
  }

  /** The links of the entries, whose texts are their LSNs. */
  lsns = () => this.page.getByRole("table", { name: "Entries", exact: true }).getByRole("link");

  async fill(fields: Record<string, string>) {
    for (const [label, value] of Object.entries(fields)) await this.dialog().getByLabel(label, { exact: true }).fill(value);
  }

  /** Submits the open dialog, and waits until it has closed. */
  async submit(verb: string) {
    await this.dialog().getByRole("button", { name: verb, exact: true }).click();
    await expect(this.dialog()).toBeHidden();
  }

  /** Runs axe on the view in both themes, and saves screenshots if WPD_SCREENSHOTS names a directory. */
  async inspect(view: string) {
    for (const theme of ["dark", "light"] as const) {
      await this.page.emulateMedia({ colorScheme: theme });
      await expect(this.page.locator("html")).toHaveAttribute("data-theme", theme);
      const dir = process.env.WPD_SCREENSHOTS;
      if (dir) await this.page.screenshot({ path: join(dir, `${view}-${theme}.png`), fullPage: true, caret: "initial" });
      // Only the colors differ between the themes.
      const axe = new AxeBuilder({ page: this.page }).setLegacyMode().options({ resultTypes: ["violations"] });
      const { violations, passes } = await (theme === "dark" ? axe.withRules("color-contrast") : axe).analyze();
      expect(passes.map(({ id }) => id)).toContain("color-contrast");
      const serious = violations
        .filter(({ impact }) => impact === "serious" || impact === "critical")
        .flatMap(({ id, nodes }) => nodes.slice(0, 3).map((node) => `${id}: ${node.html}: ${node.failureSummary ?? ""}`));
      expect.soft(serious, `axe on ${view}, ${theme}`).toEqual([]);
    }
  }
}

export const test = base.extend<{ ui: Console; misdeeds: string[] }, { cluster: Cluster }>({
  cluster: [
    // eslint-disable-next-line no-empty-pattern -- Playwright reads a fixture's dependencies from this pattern
    async ({}, use) => {
      const cluster = new Cluster();
      try {
        await cluster.open().catch((cause: unknown) => {
          throw new Error(`The cluster did not start:\n${cluster.output}`, { cause });
        });
        await use(cluster);
      } finally {
        await cluster.close();
      }
    },
    { scope: "worker", timeout: 180_000 },
  ],

  /** What no page may do in any test. */
  misdeeds: async ({ page, cluster }, use) => {
    const found: string[] = [];
    page.on("request", (request) => {
      const allowed = request.isNavigationRequest() ? names.map((name) => cluster.origin(name)) : [new URL(page.url()).origin];
      if (!allowed.includes(new URL(request.url()).origin)) found.push(`request to ${request.url()}`);
    });
    page.on("pageerror", (error) => found.push(`uncaught ${error.stack ?? error.message}`));
    page.on("dialog", (dialog) => {
      found.push(`${dialog.type()}: ${dialog.message()}`);
      void dialog.dismiss();
    });
    await page.exposeFunction("reportViolation", (directive: string) => found.push(`violation of ${directive}`));
    await page.addInitScript(`addEventListener("securitypolicyviolation", (event) => reportViolation(event.effectiveDirective))`);
    await use(found);
  },

  ui: async ({ page, cluster, misdeeds }, use, info) => {
    await cluster.startAll();
    cluster.output = "";
    await use(new Console(page, cluster));
    if (info.status !== info.expectedStatus) console.log(cluster.output.slice(-3000));
    expect(misdeeds).toEqual([]);
  },
});

export { expect };

/** The numbers from first to last, as text. */
export function range(first: number, last: number): string[] {
  return Array.from({ length: last - first + 1 }, (_, i) => String(first + i));
}

/** Entries like those of a web shop. Every tenth has the status 503, and every other one is from eu. */
export function orders(first: number, last: number): Entry[] {
  return range(first, last)
    .map(Number)
    .map((n) => ({
      data: JSON.stringify({
        order: n,
        status: n % 10 === 0 ? 503 : 200,
        item: ["tea", "lamp", "chair"][n % 3],
        cents: (n * 733) % 9000,
      }),
      headers: { region: n % 2 === 0 ? "eu" : "us" },
    }));
}
