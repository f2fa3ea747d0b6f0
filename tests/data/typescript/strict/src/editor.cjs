// Asks TypeScript's language service about each marked field of editor.ts, as an editor does.
// Prints the fields for which a feature fails, and then the number of fields.

const path = require("node:path");
const ts = require("typescript");

const file = path.join(__dirname, "editor.ts");
const options = {
  strict: true,
  skipLibCheck: true,
  module: ts.ModuleKind.NodeNext,
  target: ts.ScriptTarget.ES2022,
  lib: ["lib.es2022.d.ts", "lib.esnext.disposable.d.ts"],
};
const service = ts.createLanguageService({
  ...ts.sys,
  useCaseSensitiveFileNames: () => true,
  getScriptFileNames: () => [file],
  getScriptVersion: () => "1",
  getScriptSnapshot: (name) => ts.ScriptSnapshot.fromString(ts.sys.readFile(name) ?? ""),
  getCompilationSettings: () => options,
  getDefaultLibFileName: ts.getDefaultLibFilePath,
});

const text = ts.sys.readFile(file);
const marks = [...text.matchAll(/\/\*(\?|def)\*\/ (\w+)/g)];
for (const { 0: match, 1: mark, 2: name, index } of marks) {
  const at = index + match.length - name.length;
  const definitions = service.getDefinitionAtPosition(file, at) ?? [];
  const declared = definitions.find(({ fileName }) => fileName.endsWith("_pb.ts"));
  const uses =
    declared && service.getReferencesAtPosition(declared.fileName, declared.textSpan.start);
  const hover = service.getQuickInfoAtPosition(file, at);

  const features = {
    definition: declared,
    reference: uses?.some((use) => use.fileName === file && use.textSpan.start === at),
    comment: mark === "def" || hover?.documentation?.length,
    deprecation:
      mark === "def" || name !== "coupon" || hover?.tags?.some((tag) => tag.name === "deprecated"),
  };
  for (const [feature, works] of Object.entries(features)) {
    if (!works) {
      console.log(`line ${text.slice(0, at).split("\n").length}: ${name} has no ${feature}`);
    }
  }
}
console.log(`${marks.length} fields, ${service.getSemanticDiagnostics(file).length} errors`);
