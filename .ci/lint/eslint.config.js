import js from "@eslint/js";
import globals from "globals";

const inBrowser = "src/server/http/console/**";

export default [
  js.configs.recommended,
  { files: [inBrowser], languageOptions: { globals: globals.browser } },
  { ignores: [inBrowser], languageOptions: { globals: globals.node } },
];
