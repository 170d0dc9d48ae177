// Builds the page into crates/server/ui/dist: fixed names and readable code, because the result is committed and embedded in the binary. Only the
// files that consist of libraries are minified.
// `--mode terminal` builds the terminal, a document of its own, so that the two never share a file.
import { defineConfig, minifySync } from "vite";

const API = process.env.SKEP_API ?? "http://127.0.0.1:8420";

/** `skep ui` accepts only requests that name it as host and origin. */
const api = { target: API, changeOrigin: true, ws: true, headers: { origin: API } };

/** Charts are loaded when one is opened, and are mostly a library. */
const minifiedCharts = {
  name: "minified-charts",
  generateBundle(_, files) {
    const charts = files["charts.js"];
    if (charts) charts.code = minifySync("charts.js", charts.code, { module: true }).code;
  },
};

export default defineConfig(({ mode }) => {
  const name = mode === "terminal" ? "terminal" : "app";
  return {
    base: "/ui/",
    oxc: { jsx: { runtime: "automatic", importSource: "preact" } },
    define: { "process.env.NODE_ENV": '"production"' },
    plugins: [minifiedCharts],
    build: {
      // `cargo xtask ui --check` builds into another folder.
      outDir: process.env.SKEP_DIST ?? "../dist",
      emptyOutDir: name === "app",
      copyPublicDir: name === "app",
      target: "es2022",
      minify: name === "terminal",
      cssMinify: name === "terminal",
      cssCodeSplit: false,
      modulePreload: false,
      assetsInlineLimit: 0,
      reportCompressedSize: false,
      rollupOptions: {
        input: name === "app" ? "index.html" : "terminal.html",
        output: {
          entryFileNames: `${name}.js`,
          chunkFileNames: (chunk) => (chunk.name === "plot" ? "charts.js" : "[name].js"),
          comments: false,
          assetFileNames: `${name}[extname]`,
        },
      },
    },
    // During development, `npm run dev` serves the page and forwards the API to `npm run mock`, or to `skep ui` with SKEP_API=http://127.0.0.1:7537.
    server: { proxy: { "^/(?!ui/)": api, "/ui/session": api } },
  };
});
