// The source of the program of a pool's child process. tools/bundle.mjs evaluates this module and bundles the resulting
// string, because bundlers and coverage tools rewrite functions to call helpers that a child does not have.

import { killDescendants, runChild } from "./child.mjs";
import { checkReturned, checkStep, failureText, handlerProblem } from "./handlers.mjs";

export const childProgram = [
  ...[checkReturned, checkStep, failureText, handlerProblem, killDescendants, runChild].map(String),
  "runChild(process, require, (url) => import(url));",
].join("\n");
