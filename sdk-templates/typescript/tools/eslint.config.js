import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import typescript from "typescript-eslint";

export default defineConfig(js.configs.recommended, typescript.configs.recommended, {
  files: ["**/*.{cjs,js,jsx,mjs}"],
  rules: {
    // check_types.js finds undefined names, and knows the globals of Node and browsers.
    "no-undef": "off",
    "@typescript-eslint/no-require-imports": "off",
  },
});
