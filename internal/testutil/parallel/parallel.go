// Package parallel sets how many tests of a package run at a time.
package parallel

import (
	"flag"
	"runtime"
	"strconv"
)

// Tests raises the number of parallel tests to at least n, unless -parallel is set on the command line. Call it from
// TestMain in packages whose tests mostly wait.
func Tests(n int) {
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		flag.Set("test.parallel", strconv.Itoa(max(n, runtime.GOMAXPROCS(0))))
	}
}
