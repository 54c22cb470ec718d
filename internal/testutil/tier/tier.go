// Package tier selects how much a test run does. CONTRIBUTING.md describes the three tiers and their commands.
//
// A test that is too slow for the default tier calls [Need]. A test that can run at several sizes calls [Pick].
package tier

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"testing"
)

// Env is the environment variable that selects the tier: default, ci or long. An empty value selects the default tier.
const Env = "MOSAIK_TIER"

// Tier is a set of tests. Each tier includes the tests of the tiers before it.
type Tier int

const (
	// Default is what go test runs without any setting. It needs only Go, and does not need root.
	Default Tier = iota
	// CI adds the tests that take many seconds or need other programs.
	CI
	// Long adds the tests that take minutes, and runs the other tests at their largest size. It assumes an idle host,
	// so tests may assert tight latency limits.
	Long
)

var names = [...]string{Default: "default", CI: "ci", Long: "long"}

// String returns the value of [Env] that selects the tier.
func (t Tier) String() string { return names[t] }

// Current returns the tier of this run. It panics if [Env] has an unknown value, so that a typing error cannot make a
// run skip tests.
func Current() Tier {
	value := os.Getenv(Env)
	if value == "" {
		return Default
	}
	for t, name := range names {
		if value == name {
			return Tier(t)
		}
	}
	panic(fmt.Sprintf("%s=%q: want default, ci or long", Env, value))
}

// Need skips the test unless this run includes the given tier. reason explains why the test is not in an earlier tier.
func Need(t testing.TB, tier Tier, reason string) {
	t.Helper()
	if Current() < tier {
		t.Skipf("%s; run it with %s=%v", reason, Env, tier)
	}
}

// Pick returns the value for the tier of this run, such as a number of seeds or a duration.
func Pick[T any](standard, ci, long T) T {
	return [...]T{Default: standard, CI: ci, Long: long}[Current()]
}

// Seed returns the seed for a randomized test. It is random only in the long tier, so that the result of the other tiers
// depends only on the source code.
func Seed() uint64 { return Pick(1, 1, rand.Uint64()) }

// RelaxGC trades memory for up to a third of the CPU time of tests that create much short-lived garbage. Call it from
// TestMain. The later tiers need more memory, so they get less or none of that. It has no effect if GOGC is set, on
// benchmarks, and under the race detector.
func RelaxGC() {
	flag.Parse()
	info, ok := debug.ReadBuildInfo()
	race := ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
	if !race && os.Getenv("GOGC") == "" && flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(Pick(400, 200, 100))
	}
}

// Unavailable stops a test that needs something this host lacks, such as a program or network namespaces. It skips the
// test in the default tier. In the other tiers it fails the test, so that CI cannot pass by skipping tests.
func Unavailable(t testing.TB, format string, args ...any) {
	t.Helper()
	if tier := Current(); tier > Default {
		t.Fatalf("%s (required in the %v tier)", fmt.Sprintf(format, args...), tier)
	}
	t.Skipf(format, args...)
}

// Tool returns the path of a program on PATH. It calls [Unavailable] if the program is not installed.
func Tool(t testing.TB, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		Unavailable(t, "%v", err)
	}
	return path
}
