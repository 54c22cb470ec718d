// Package memory runs servers and a Go program under a memory limit, with runaway producers, slow watchers and kills. It
// imitates a container by sampling the anonymous memory of each process, and needs Linux.
package memory
