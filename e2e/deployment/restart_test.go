//go:build linux

package deployment

import (
	"slices"
	"testing"
)

// One of three durable hosts fails permanently. The other two go through two rolling restarts under load, the second
// with a new setting. No call fails except on a service that is stopping, and no quote is lost or applied twice.
func TestRollingRestart(t *testing.T) {
	d := deploy(t, 3)
	allAddrs := []string{d.addr(0), d.addr(1), d.addr(2)}
	start := func(host int, flags ...string) *service {
		return d.start(host, allAddrs, append(flags, d.disk(host), "-expect=3")...)
	}
	services := []*service{start(0), start(1), start(2)}
	for _, s := range services {
		s.awaitVoters(3)
	}
	l := d.startLoad(services...)
	l.awaitProgress()

	// losing the leader is the worst case
	var lost int
	services[0].await("a leader on any host", func(view) bool {
		lost = slices.IndexFunc(services, func(s *service) bool { return s.mustView().Role == "leader" })
		return lost >= 0
	})
	l.route(lost, nil)
	services[lost].kill()
	d.logf("host %d is lost", lost)
	for _, setting := range []string{"-election=2s", "-election=3s"} { // 2 s is the default
		for host := range services {
			if host == lost {
				continue
			}
			l.route(host, nil)
			services[host].stop()
			d.logf("host %d is stopped", host)
			services[host] = start(host, setting)
			services[host].awaitOnline()
			l.route(host, services[host])
			d.logf("host %d is online again", host)
		}
	}
	l.check(slices.Delete(services, lost, lost+1)...)
}
