package host

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
)

// values returns the nonzero series of a group, each as its name, label values and value.
func values(t *testing.T, reg *prometheus.Registry, group string) (out []string) {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			labels := make(map[string]string)
			for _, l := range m.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			if labels["group_id"] != group {
				continue
			}
			name := strings.TrimPrefix(f.GetName(), "mosaik_groups_") + labels["outcome"] + labels["reason"]
			if h := m.GetHistogram(); h.GetSampleCount() > 0 {
				out = append(out, fmt.Sprintf("%s %d in %.3f s", name, h.GetSampleCount(), h.GetSampleSum()))
				for _, b := range h.GetBucket() {
					if b.GetUpperBound() == 0.0002 {
						out = append(out, fmt.Sprintf("%s %d below 200 us", name, b.GetCumulativeCount()))
					}
				}
			}
			if v := m.GetCounter().GetValue() + m.GetGauge().GetValue(); v != 0 {
				out = append(out, fmt.Sprintf("%s %v", name, v))
			}
		}
	}
	slices.Sort(out)
	return out
}

func testMetrics(t testing.TB, reg prometheus.Registerer, network string) *metrics {
	t.Helper()
	m, err := newMetrics(reg, network)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// Two networks with the same name in one process share their series, and unregistered groups disappear from them.
func TestGroupMetrics(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	group := id.Of("group")
	a, b := testMetrics(t, reg, "net"), testMetrics(t, reg, "net")
	x, y, other := a.group("Book", group), b.group("Book", group), a.group("", id.Of("other"))
	x.countApplied(3, 7)
	y.countApplied(2, 6)
	x.countSuccess(100 * time.Microsecond)
	y.countSuccess(200 * time.Microsecond)
	y.countSuccess(200*time.Microsecond + 1)
	y.countOutcome(core.FailedOffline)
	x.snapshotsFailed.Inc()
	x.countRejection("busy")
	y.countRejection("busy")
	other.leaderChanges.Inc()
	want := []string{
		"applied_index 7", "bonds_refused_totalbusy 2", "call_duration_seconds 2 below 200 us", "call_duration_seconds 3 in 0.001 s",
		"calls_totalapplied 3", "calls_totaloffline 1", "commands_applied_total 5", "snapshots_written_totalfailed 1",
	}
	if got := values(t, reg, group.Short()); !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	b.unregister(y)
	want = []string{
		"applied_index 7", "bonds_refused_totalbusy 1", "call_duration_seconds 1 below 200 us", "call_duration_seconds 1 in 0.000 s",
		"calls_totalapplied 1", "commands_applied_total 3", "snapshots_written_totalfailed 1",
	}
	if got := values(t, reg, group.Short()); !slices.Equal(got, want) {
		t.Errorf("after one was unregistered: got  %q\nwant %q", got, want)
	}
	a.unregister(x)
	x.countRejection("late")
	if got := values(t, reg, group.Short()); len(got) > 0 {
		t.Errorf("after both were unregistered: %q", got)
	}
	if got := values(t, reg, id.Of("other").Short()); !slices.Equal(got, []string{"leader_changes_total 1"}) {
		t.Errorf("the other group shows %q", got)
	}
}
