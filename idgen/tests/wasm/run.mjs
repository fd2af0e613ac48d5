// Calls program.rs. `.ci/wasm` copies this file next to the modules that it has built. A failed assertion in Rust is an exception here.
import { readFileSync } from "node:fs";
import * as plain from "./plain/program.js";
import * as program from "./js/program.js";

const read = (name) => new WebAssembly.Module(readFileSync(new URL(name, import.meta.url)));

plain.initSync({ module: read("plain/program_bg.wasm") });
plain.without_clock();
console.log("without the feature js: errors, and no panic");

program.initSync({ module: read("js/program_bg.wasm") });
const provide = (value) => Object.defineProperty(globalThis, "crypto", { value, configurable: true });
const { crypto } = globalThis;
provide(undefined);
program.without_random_bits();
provide(crypto);
program.with_clock_and_random_bits(Date.now());
console.log("with the feature js: ids and clocks work");
