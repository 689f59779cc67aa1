import { defineConfig } from "vitest/config";

export default defineConfig({
  base: "./",
  build: {
    outDir: "../dist",
    emptyOutDir: true,
    license: { fileName: "LICENSES.txt" },
    assetsInlineLimit: 0, // the content security policy allows no data: URL
    modulePreload: false,
    // The build is committed, so its file names stay the same.
    rolldownOptions: { output: { entryFileNames: "console.js", assetFileNames: "console[extname]" } },
  },
  server: {
    proxy: { "/ui/api": { target: process.env.WPD_URL ?? "http://127.0.0.1:7073" } },
  },
  test: { include: ["src/**/*.test.ts"], isolate: false, fileParallelism: false, testTimeout: 60_000 },
});
