// Package celery tests a Celery application that uses "mosaik node" processes as its broker and result backend. The
// scenarios are the Python scripts in testdata. The test installs Celery and the client into a virtual environment.
//
// One scenario runs the prefork and thread pools with acks_late on three nodes. It kills each node in turn, and workers in
// the middle of a task. Every task, chain and chord must return its result, and a task may run twice only if a worker
// that ran or sent it was killed. Another scenario pauses a worker and stops all nodes for longer than the lease. No task
// may then be lost, or start after its claim was lost.
//
// # Celery's own tests
//
// Of the 316 integration tests of Celery 5.7.0 for tasks, canvas and inspection, seven fail on mosaik, in a run without the
// guards that restrict tests to the Redis backend. Four depend on the channels or keys of Redis. The other three are also
// expected to fail on Redis: one needs RabbitMQ, one sleeps for longer than its own timeout, and in the third, get on a
// group times out after an earlier task of its chain has failed.
package celery
