//go:build linux

package deployment

import "testing"

// The third host gets an empty disk, and therefore a new key, while clients write. The other hosts find it at its old
// address. It receives the whole state and replaces its predecessor as a voter, so the group then tolerates another
// failure.
func TestReplacedHost(t *testing.T) {
	d := deploy(t, 3)
	allAddrs := []string{d.addr(0), d.addr(1), d.addr(2)}
	var services []*service
	for host := range 3 {
		services = append(services, d.start(host, allAddrs, d.disk(host), "-expect=3"))
	}
	for _, s := range services {
		s.awaitVoters(3)
	}
	l := d.startLoad(services...)
	l.awaitProgress()

	old := services[2].mustView().node.ID
	l.route(2, nil)
	services[2].kill()
	d.wipe(2)
	services[2] = d.start(2, nil, d.disk(2), "-expect=3") // no bootstrap peers
	services[2].await("online as another peer", func(v view) bool { return v.Online && v.node.ID != old })
	d.logf("host 2 is online with an empty disk")
	l.route(2, services[2])
	services[2].await("a voter", func(v view) bool { return v.isVoter() && v.Voters == 3 })
	d.logf("host 2 is a voter")

	l.route(0, nil)
	services[0].kill()
	services[1].mustQuote(1 << 40)
	services[2].mustQuote(1<<40 + 1)
	l.check(services[1:]...)
}
