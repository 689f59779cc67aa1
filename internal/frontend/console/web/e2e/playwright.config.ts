// The browser tests. ".ci/console e2e" runs them; see there for the variables.

import { defineConfig } from "@playwright/test";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";

const chromium = (process.env.PATH ?? "")
  .split(delimiter)
  .map((dir) => join(dir, "chromium"))
  .find(existsSync);
if (!chromium) throw new Error("The browser tests need chromium on PATH.");

export default defineConfig({
  workers: 1, // the tests share a cluster, and some kill its nodes
  forbidOnly: true,
  timeout: 300_000,
  expect: { timeout: 60_000 }, // covers a takeover on a busy machine
  reporter: "list",
  outputDir: "../test-results",
  use: {
    actionTimeout: 60_000,
    viewport: { width: 1280, height: 800 },
    locale: "en-US",
    timezoneId: "UTC",
    contextOptions: { reducedMotion: "reduce" },
    ignoreHTTPSErrors: true, // each run makes its own authority
    screenshot: { mode: "only-on-failure" },
    launchOptions: {
      executablePath: chromium,
      // The browser talks only to the loopback.
      args: [
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        "--no-proxy-server",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-domain-reliability",
        "--disable-sync",
        "--no-pings",
        "--disable-gpu",
      ],
    },
  },
});
