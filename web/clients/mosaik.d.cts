// The declarations for require. They refer to those for import, so that a program can mix both forms.
// @ts-ignore TypeScript assumes that a CommonJS file cannot load an ES module, but only the types are needed.
export * from "./mosaik.mjs";
