// Package upgrade contains only tests. They build v0.3 from the git history, and run it as real processes on loopback
// together with the current source code. They belong to the long tier.
package upgrade
