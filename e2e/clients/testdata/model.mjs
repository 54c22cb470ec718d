// Runs the plan of one seed of TestModel. The name of a step's function is its kind.
import { closeSync, openSync } from "node:fs";
import { faults, flooding } from "./model_faults.mjs";
import { probes, steps } from "./model_steps.mjs";
import {
  Violation,
  driver,
  ledger,
  log,
  plan,
  released,
  sleep,
  stopTime,
  tick,
  until,
  within,
} from "./model_support.mjs";

const stepTime = 60_000;

let failed = false;

function fail(what, error) {
  if (!(error instanceof Violation)) log(`VIOLATION of rule 2: ${what} has failed: ${error?.stack ?? error}`);
  failed = true;
}

const guarded = (what, promise) => within(stepTime, "rule 2", what, promise).catch((e) => fail(what, e));

async function watchDescriptors() {
  for (;;) {
    await driver.sleep(tick);
    const files = [];
    try {
      while (files.length < 32) files.push(openSync("/dev/null"));
    } finally {
      for (const file of files) closeSync(file);
    }
  }
}

async function runStep({ kind, variant, start, delays }) {
  const key = `${plan.seed}/${kind}-${variant}`;
  await sleep(1000 * start);
  log(`start ${key}`);
  const step = { key, variant, start: 1000 * start, delays: delays?.map((delay) => 1000 * delay) };
  await guarded(key, { ...steps, ...faults }[kind](step));
  log(`end ${key}`);
}

const runPhase = (phase) => Promise.all(phase.map(runStep));

async function runPlan() {
  const flood = runPhase(plan.flood);
  if (plan.flood.length) await until(() => flooding || failed);
  await Promise.all([runPhase(plan.steps), flood]);
  if (failed) return;
  await Promise.all([...probes].map(([what, probe]) => guarded(what, released(what, driver.now, probe))));
  await runPhase(plan.outage);
  await guarded("the final read", ledger.verify());
}

process.on("unhandledRejection", (e) => failed || fail("a call", e));
driver.run();
watchDescriptors().catch((e) => fail("opening 32 files", e));
// After a violation, the other steps may find further ones.
await Promise.race([runPlan(), until(() => failed).then(() => sleep(2 * stopTime))]);
await driver.ask("end");
