// Builds dist. npm runs this before it packs the library, also in a clone that lacks the library's own packages.
import { execSync } from "node:child_process";
import { existsSync, rmSync, writeFileSync } from "node:fs";

// The output goes to stderr, because scripts read the tarball's name from the stdout of "npm pack".
const options = { stdio: ["ignore", 2, 2] };

if (!existsSync("node_modules/@typescript/native")) {
  execSync("npm ci --prefix . --global=false --dry-run=false --include=dev --ignore-scripts --no-audit --no-fund", options);
}
rmSync("dist", { recursive: true, force: true });
execSync("node node_modules/@typescript/native/bin/tsc -p tsconfig.build.json", options);

// dist is CommonJS, as grpc-js is. Both import and require load it, and they get the same classes.
writeFileSync("dist/package.json", `${JSON.stringify({ type: "commonjs" })}\n`);
