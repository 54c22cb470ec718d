// Package leak detects goroutines that tests leak.
package leak

import (
	"fmt"
	"os"
	"time"

	"go.uber.org/goleak"
)

// exitTimeout is how long goroutines may take to exit on a busy host.
const exitTimeout = 30 * time.Second

// Check takes the result of [testing.M.Run] and returns the exit code. If the tests passed, it waits for all other
// goroutines to exit, and returns 1 if they do not.
func Check(code int) int {
	if code != 0 {
		return code
	}
	err := goleak.Find()
	for start := time.Now(); err != nil && time.Since(start) < exitTimeout; {
		time.Sleep(100 * time.Millisecond)
		err = goleak.Find()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "leaked goroutines:", err)
		return 1
	}
	return 0
}
