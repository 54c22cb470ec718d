// Package celery tests a Celery application that uses "mosaik node" processes as its broker and result backend. The
// scenarios are the Python scripts in testdata. The test installs Celery and the client into a virtual environment.
package celery
