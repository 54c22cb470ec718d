// Package vtime runs tests that need no real socket or clock in virtual time, where their results do not depend on the
// speed of the host. The long tier runs the same tests in real time on sockets.
//
//	func TestElection(t *testing.T) {
//		t.Parallel()
//		vtime.Run(t, func(t *testing.T) {
//			net := vtime.Net(t, 3)
//			...
//		})
//	}
//
// A test that needs partitions or [synctest.Wait] calls [synctest.Test] and [testnet.Simulated] instead.
package vtime

import (
	"flag"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

var realTime = flag.Bool("vtime.real", false, "run the tests that use vtime in real time on sockets, in any tier")

// Run runs test in a synctest bubble. In the long tier or with -vtime.real, it runs test in real time. A bubble does not
// allow T.Run and T.Parallel, so call them outside of test.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if tier.Current() == tier.Long || *realTime {
		test(t)
		return
	}
	synctest.Test(t, test)
}

// Active reports whether the caller runs in virtual time. It recognizes a bubble by its clock, which starts in the year
// 2000, so it returns false after 20 years of virtual time.
func Active() bool { return time.Now().Year() < 2020 }

// Net returns a network of n nodes. It is simulated in virtual time, and uses loopback sockets in real time.
func Net(t testing.TB, n int, opts ...testnet.Option) *testnet.Net {
	t.Helper()
	if Active() {
		return testnet.Simulated(t, n, opts...).Net
	}
	return testnet.Loopback(t, n, opts...)
}
