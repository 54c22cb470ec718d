package histories

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// withEachSetting runs a test in both media with three hosts, for each way in which they can know whom to ask. add returns a
// further host with the same settings.
func withEachSetting(t *testing.T, test func(l *lab, hosts []*host, add func() *host)) {
	for _, setting := range []struct {
		name    string
		list    bool
		members int
		env     string
	}{
		{name: "list", list: true},
		{name: "number", members: 3},
		{name: "number of the node", env: "3"},
		{name: "list and number", list: true, members: 3},
	} {
		t.Run(setting.name, func(t *testing.T) {
			t.Setenv("MOSAIK_MEMBERS", setting.env)
			inBothMedia(t, func(l *lab, m medium) {
				hosts := expecting(setting.members, l.add(3, m))
				l.multicast = !setting.list
				if setting.list {
					listed(hosts)
				}
				test(l, hosts, func() *host { return withPeers(hosts[0].peers, expecting(setting.members, l.add(1, m)))[0] })
			})
		})
	}
}

// traffic is the sales that a test has made so far.
type traffic []sale

// use checks that a host makes a further sale and gets the lock.
func (sales *traffic) use(l *lab, h *host) {
	l.Helper()
	s := sale{fmt.Sprint("seat", len(*sales)), h.String()}
	l.sell(h, s)
	*sales = append(*sales, s)
	if err := l.acquire(h).Release(l.callContext()); err != nil {
		l.Fatalf("release the lock on %v: %v", h, err)
	}
}

// waysToStop lists how an orchestrator can stop a process.
var waysToStop = map[string]func(*lab, ...*host){"graceful": (*lab).shutDown, "killed": (*lab).kill}

// Three hosts that start together serve their first calls, and form one group.
func TestHostsStartTogether(t *testing.T) {
	withEachSetting(t, func(l *lab, hosts []*host, _ func() *host) {
		var sales traffic
		l.start(hosts...)
		for _, h := range hosts {
			sales.use(l, h)
		}
		l.awaitReady(hosts...)
		l.wantUnited(hosts, sales...)
	})
}

// Each host restarts as soon as all report that they are ready, in memory with a new identity. The other hosts serve meanwhile.
func TestRollingDeploy(t *testing.T) {
	for name, stop := range waysToStop {
		t.Run(name, func(t *testing.T) {
			withEachSetting(t, func(l *lab, hosts []*host, _ func() *host) {
				var sales traffic
				l.start(hosts...)
				l.awaitReady(hosts...)
				for i, h := range slices.Concat(hosts, hosts) {
					stop(l, h)
					sales.use(l, hosts[(i+1)%len(hosts)])
					l.start(h)
					started := time.Now()
					l.awaitAll("all hosts are ready", hosts, func(h *host, g group) bool { return h.status(g).Ready })
					if took := time.Since(started); took > settleTime {
						l.Errorf("%v was ready after %v", h, took)
					}
					sales.use(l, h)
				}
				l.wantUnited(hosts, sales...)
			})
		})
	}
}

// Three hosts grow to five, and shrink to three again, one at a time as the manual describes.
func TestScaling(t *testing.T) {
	withEachSetting(t, func(l *lab, hosts []*host, add func() *host) {
		var sales traffic
		l.start(hosts...)
		sales.use(l, hosts[0])
		for range 2 {
			added := add()
			l.start(added)
			sales.use(l, added)
			l.awaitReady(l.up()...)
		}
		for i, stop := range []func(...*host){l.shutDown, l.kill} {
			stop(l.hosts[len(hosts)+i])
			sales.use(l, hosts[i])
			l.awaitReady(l.up()...)
		}
		sales.use(l, hosts[2])
		l.wantUnited(hosts, sales...)
	})
}

// Hosts with a number start one after another, as in a StatefulSet. They serve once they are a majority.
func TestScalingUpToNumber(t *testing.T) {
	inBothMedia(t, func(l *lab, m medium) {
		var sales traffic
		hosts := expecting(3, listed(l.add(3, m)))
		l.start(hosts[0])
		l.wantRejected(hosts[0], allGroups)
		for i, h := range hosts[1:] {
			l.start(h)
			l.awaitReady(hosts[:i+2]...)
			sales.use(l, h)
		}
		l.wantUnited(hosts, sales...)
	})
}
