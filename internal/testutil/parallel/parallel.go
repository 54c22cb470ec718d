// Package parallel sets how many tests of a package run at a time.
package parallel

import (
	"flag"
	"runtime"
	"strconv"
)

// Tests lets n tests run at a time where there are fewer processors than that, unless the command line has -parallel.
// TestMain calls it in packages whose tests wait most of the time.
func Tests(n int) {
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		flag.Set("test.parallel", strconv.Itoa(max(n, runtime.GOMAXPROCS(0))))
	}
}
