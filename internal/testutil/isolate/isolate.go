// Package isolate gives the tests of a package a private same-host registry, so that their nodes do not discover other
// processes on the host.
package isolate

import (
	"os"

	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
)

// Run runs the tests and returns the exit code. m is the [testing.M].
func Run(m interface{ Run() int }) int {
	dir, err := os.MkdirTemp("", "mosaik-test-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	os.Setenv(local.Env, dir)
	return m.Run()
}
