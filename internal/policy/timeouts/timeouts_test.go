package timeouts

import (
	"fmt"
	"os"
	"regexp"
	"testing"
	"time"
)

func TestDuration(t *testing.T) {
	w := Wait{Fixed: time.Second, RoundTrips: 1.5, Syncs: 2, Max: time.Minute}
	for _, c := range []struct{ rtt, sync, want time.Duration }{
		{0, 0, time.Second},
		{2 * time.Second, 3 * time.Second, 10 * time.Second},
		{time.Hour, 0, time.Minute},
	} {
		if got := w.ForDisk(c.rtt, c.sync); got != c.want {
			t.Errorf("ForDisk(%v, %v) = %v, want %v", c.rtt, c.sync, got, c.want)
		}
	}
}

// documented lists each wait with the beginnings of its rows in docs/internals/timeouts.md.
var documented = []struct {
	Wait
	rows []string
}{
	{Response, []string{"silent connection", "follower's wait", "election;", "unhealthy member", "bootstrap ballot", "recovery round"}},
	{TCPHandshake, []string{"a QUIC dial"}},
	{Dial, []string{"dial to a private address"}},
	{Redial, []string{"redial"}},
	{BondHandshake, []string{"a group's handshake"}},
	{BondDrain, []string{"a group's link"}},
	{ElectionTurn, []string{"election turn"}},
	{DurableResponse, []string{"a commit, before"}},
	{GroupChange, []string{"leadership transfer"}},
	{BackupHold, []string{"backup: hold"}},
	{SilentMember, []string{"client: silent member"}},
	{StalledMember, []string{"client: stalled member"}},
	{ClientHandshake, []string{"client: handshake"}},
	{OpenSession, []string{"client: finding a member"}},
	{Commands, []string{"settling a job", "releases on close"}},
	{InitialLease, []string{"first lease"}},
	{WaiterTurn, []string{"waiter's turn"}},
	{ReadDefinitions, []string{"run-time collections: reading"}},
	{ApplyDefinition, []string{"run-time collections: applying"}},
	{StreamResponse, []string{"stream: stalled consumer", "stream: subscription", "stream: discovery"}},
	{Hedge, []string{"function: `Hedge`"}},
	{Request, []string{"default HTTP", "`/ready`"}},
}

func TestManualStatesAllWaits(t *testing.T) {
	if n := len(regexp.MustCompile(`= Wait\{`).FindAll(readFile(t, "timeouts.go"), -1)); n != len(documented) {
		t.Errorf("%d waits are declared, but %d are documented", n, len(documented))
	}
	page := readFile(t, "../../../docs/internals/timeouts.md")
	for _, w := range documented {
		for _, start := range w.rows {
			row := regexp.MustCompile(`(?m)^\| ` + regexp.QuoteMeta(start) + `.*`).Find(page)
			for format, value := range map[string]float64{
				`\| %v s \|`: w.Fixed.Seconds(), ` %v round trip`: w.RoundTrips, ` %v syncs`: float64(w.Syncs), `at most %v s\b`: w.Max.Seconds(),
			} {
				if want := fmt.Sprintf(format, value); value != 0 && !regexp.MustCompile(want).Match(row) {
					t.Errorf("the row %q does not match %q: %s", start, want, row)
				}
			}
		}
	}
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return text
}
