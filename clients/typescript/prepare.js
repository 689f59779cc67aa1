// Builds dist. npm runs this before it packs the library, and when a project installs the library's folder.
// In the second case, npm does not install the library's own packages.
import { execSync } from "node:child_process";
import { existsSync, rmSync } from "node:fs";

// The output goes to stderr, because scripts read the tarball's name from the stdout of "npm pack".
const options = { stdio: ["ignore", 2, 2] };

if (!existsSync("node_modules/@typescript/native")) {
  execSync("npm ci --prefix . --global=false --dry-run=false --include=dev --ignore-scripts --no-audit --no-fund", options);
}
rmSync("dist", { recursive: true, force: true });
execSync("node node_modules/@typescript/native/bin/tsc -p tsconfig.build.json", options);
