"""Pushes a job and processes jobs: jobs.py SECONDS. It prints each attempt and reads its outcome from the input."""

import sys

import mosaik

queue = mosaik.connect().queue("jobs")
queue.push("", key="first", trace={"traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"})
for job in queue.jobs(lease=float(sys.argv[1])):
    try:
        with job:
            print(job.key, job.attempt, "managed" if job.enqueued else "plain", job.trace.get("traceparent", "")[:7])
            action = input()
            if action == "fail":
                raise ValueError("bad \ud800 input")
            if action == "permanent":
                raise mosaik.PermanentError("no such user")
            if action == "snooze":
                raise mosaik.Snooze(3600)
            if action == "await loss":
                job.lost.wait()
                print("lost")
                input()
    except ValueError:
        pass
    except mosaik.Error as e:
        assert e.code == "aborted", e
