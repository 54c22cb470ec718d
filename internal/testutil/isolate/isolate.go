// Package isolate runs the tests of a package with a same-host registry of their own, so that their nodes do not meet
// those of other processes on the machine.
package isolate

import (
	"os"

	"github.com/mosaik-go/mosaik/internal/rendezvous/local"
)

// Run runs the tests and returns the code to exit with. m is the [testing.M].
func Run(m interface{ Run() int }) int {
	dir, err := os.MkdirTemp("", "mosaik-test-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	os.Setenv(local.Env, dir)
	return m.Run()
}
