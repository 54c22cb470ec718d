"""Runs the plan of one seed of TestModel. The name of a step's function is its kind."""

import asyncio
import contextlib
import os
import threading
import traceback
from collections.abc import Awaitable

import model_faults
import model_steps
from model_support import (
    BLOCKING,
    PLAN,
    STOP_TIME,
    TICK,
    Step,
    ViolationError,
    driver,
    ledger,
    log,
    main_thread,
    released,
    until,
    within,
)

STEP_TIME = 60.0

failed = threading.Event()


async def guarded(what: str, work: Awaitable[None]) -> None:
    try:
        await within(STEP_TIME, "rule 2", what, work)
    except ViolationError:
        failed.set()
    except (Exception, asyncio.CancelledError) as e:
        log(f"VIOLATION of rule 2: {what} has failed: {e!r}\n{traceback.format_exc()}")
        failed.set()


async def watch_descriptors() -> None:
    while True:
        await driver.sleep(TICK)
        with contextlib.ExitStack() as files:
            try:
                for _ in range(32):
                    files.callback(os.close, os.open(os.devnull, os.O_RDONLY))
            except OSError as e:
                log(f"VIOLATION of rule 2: the program cannot open 32 files: {e}")
                return failed.set()


async def run_step(step: Step) -> None:
    await asyncio.sleep(step.start)
    log(f"start {step.key}")
    await guarded(step.key, {**vars(model_steps), **vars(model_faults)}[step.kind](step))
    log(f"end {step.key}")


async def run_phase(phase: str) -> None:
    await asyncio.gather(*(run_step(Step(**fields)) for fields in PLAN[phase]))


async def run_plan() -> None:
    flood = asyncio.create_task(run_phase("flood"))
    await until(lambda: model_faults.flooding.is_set() or flood.done())
    await asyncio.gather(run_phase("steps"), flood)
    if failed.is_set():
        return
    probes = [guarded(what, released(what, driver.now, probe)) for what, probe in model_steps.probes.items()]
    await asyncio.gather(*probes)
    await run_phase("outage")
    await guarded("the final read", ledger.verify())


async def main() -> None:
    plan, background = asyncio.create_task(run_plan()), asyncio.gather(driver.run(), watch_descriptors())
    await until(lambda: plan.done() or background.done() or failed.is_set())
    await asyncio.wait([plan], timeout=2 * STOP_TIME)  # The other steps may find further violations.
    if not failed.is_set():
        await guarded("the plan", plan)
    await driver.ask("end")


if BLOCKING:
    threading.Thread(target=lambda: asyncio.run(main()), daemon=True).start()
    main_thread.run()
else:
    asyncio.run(main())
