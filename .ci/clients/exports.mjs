// Prints the names that the built library in the current directory exports, with their public members.
import { createRequire } from "node:module"

const ts = createRequire(`${process.cwd()}/`)("typescript")
const index = "dist/index.d.ts"
const program = ts.createProgram([index], { module: ts.ModuleKind.NodeNext, target: ts.ScriptTarget.ESNext, types: [] })
const checker = program.getTypeChecker()

function isPublicAndOurs(member) {
  const declaration = member.declarations?.[0]
  if (declaration === undefined || program.isSourceFileDefaultLibrary(declaration.getSourceFile())) return false
  const hidden = ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier
  return !hidden && !member.name.startsWith("#")
}

const lines = []
for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(index)))) {
  const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported
  lines.push(exported.name)
  for (const member of checker.getPropertiesOfType(checker.getDeclaredTypeOfSymbol(symbol)).filter(isPublicAndOurs)) {
    lines.push(`${exported.name}.${checker.symbolToString(member)}`)
  }
}
console.log(lines.sort().join("\n"))
