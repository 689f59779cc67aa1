import { readFileSync } from "node:fs";
import type { Plugin } from "vite";
import { defineConfig } from "vitest/config";
import manifest from "./package.json" with { type: "json" };

/** Writes the licenses of the bundled libraries beside the bundle. */
function licenses(): Plugin {
  return {
    name: "licenses",
    generateBundle() {
      const texts = Object.entries(manifest.dependencies).map(
        ([name, version]) => `${name} ${version}\n\n${readFileSync(`node_modules/${name}/LICENSE`, "utf8").trim()}\n`,
      );
      this.emitFile({ type: "asset", fileName: "LICENSES.txt", source: texts.join("\n\n") });
    },
  };
}

export default defineConfig({
  base: "./",
  plugins: [licenses()],
  build: {
    outDir: "../dist",
    emptyOutDir: true,
    target: "es2022",
    assetsInlineLimit: 0, // the content security policy allows no data: URL
    modulePreload: false,
    // The build is committed, so its file names stay the same.
    rollupOptions: { output: { entryFileNames: "console.js", assetFileNames: "console[extname]" } },
  },
  server: {
    proxy: { "/ui/api": { target: process.env.WPD_URL ?? "http://127.0.0.1:7073" } },
  },
  test: { include: ["src/**/*.test.ts"], isolate: false, fileParallelism: false, testTimeout: 60_000 },
});
