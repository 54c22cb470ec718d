package histories

import (
	"slices"
	"time"
)

// rollOutTimeout is how long a roll-out may take. It then stalls, and leaves the old and the new hosts running.
const rollOutTimeout = 40 * time.Second

// fleetChanges returns the ways in which an orchestrator may add hosts in this seed, if any.
func (r *run) fleetChanges() []func() {
	switch {
	case r.deployment.replaceable && r.rng.IntN(4) > 0:
		return []func(){r.scaleUp, r.rollOut, r.rollOut, r.move}
	case !r.servers[0].local && r.rng.IntN(4) == 0:
		return []func(){r.scaleUp}
	}
	return nil
}

// addServers adds n servers with the settings of the others, without starting them. Where new hosts can replace all servers,
// each list of peers is updated, which applies from the next start of its host.
func (r *run) addServers(n int) []*host {
	model, added := r.servers[len(r.servers)-1], r.add(n, r.medium)
	for _, h := range added {
		h.peers, h.named, h.members = model.peers, model.named, model.members
		if model.key != "" {
			h.key = h.String()
		}
		r.oracle.attach(h, r.oracle.newStorage(h.dir))
	}
	r.servers = slices.Concat(r.servers, added)
	r.oversized = r.oversized || len(r.servers) > r.size
	r.updateLists()
	return added
}

func (r *run) updateLists() {
	if r.deployment.replaceable && r.servers[0].peers != nil {
		listed(r.servers)
	}
}

// retire shuts servers down, and destroys their disks.
func (r *run) retire(hosts []*host) {
	for _, h := range hosts {
		r.haltBy("shut down", []*host{h})
		r.record("retire %v", h)
		r.oracle.destroy(r.oracle.attached[h])
		if v, ok := r.unmounted[h]; ok {
			r.oracle.destroy(v.data)
		}
		delete(r.unmounted, h)
		delete(r.images, h)
		stays := func(other *host) bool { return other != h }
		r.hosts, r.servers = filter(r.hosts, stays), filter(r.servers, stays)
	}
	r.updateLists()
}

// routes is the network of new hosts, which may reach only each other at first.
type routes struct {
	*run
	arrival time.Time
	waiting []*host
}

// newRoutes returns routes that are late in most cases.
func (r *run) newRoutes() *routes {
	return &routes{run: r, arrival: time.Now().Add(pick[time.Duration](r.rng, 0, 9, 15, 15, 25) * time.Second)}
}

// launch adds and starts n servers.
func (r *routes) launch(n int) []*host {
	added := r.addServers(n)
	if time.Now().Before(r.arrival) {
		r.record("the routes of %v arrive at %s", added, clock(r.arrival))
		r.waiting = append(r.waiting, added...)
		r.cutOff(r.waiting...)
	}
	r.run.launch(added)
	return added
}

// pass lets the programs work, and connects the new hosts when their routes are due.
func (r *routes) pass(d time.Duration) {
	r.run.pass(d)
	if len(r.waiting) == 0 || time.Now().Before(r.arrival) {
		return
	}
	r.record("the routes of %v have arrived", r.waiting)
	for _, h := range r.waiting {
		h.side = 0
	}
	r.waiting = nil
	r.applyPartition()
	r.announce()
}

// await waits until all routes have arrived.
func (r *routes) await() {
	if len(r.waiting) > 0 {
		r.pass(time.Until(r.arrival))
	}
}

// scaleUp adds servers beyond the permanent count.
func (r *run) scaleUp() {
	routes := r.newRoutes()
	routes.launch(pick(r.rng, 1, 2, 2, 3))
	routes.await()
}

// scaleDown retires the newest server.
func (r *run) scaleDown() { r.retire(r.servers[len(r.servers)-1:]) }

func isReady(h *host) bool {
	return h.isMember() && !slices.ContainsFunc(allGroups, func(g group) bool { return !h.status(g).Ready })
}

// rollOut replaces all servers with new hosts, as a Deployment of Kubernetes does. If it starts from a healthy fleet, it must keep
// all writes, unless the new hosts could not know of the old ones.
func (r *run) rollOut() {
	surge, unavailable := pick(r.rng, 1, 1, 2, 3), pick(r.rng, 0, 0, 1)
	r.record("roll out with maxSurge %d and maxUnavailable %d", surge, unavailable)
	r.oracle.observe()
	for _, g := range dataGroups {
		if all(r.hosts, func(h *host) bool { return h.side == 0 && isReady(h) }) && united(g, r.hosts) {
			defer r.oracle.expectNoLoss(g, "the roll-out")()
		}
	}
	r.replaceServers(r.servers, nil, surge, unavailable, r.newRoutes())
}

// replaceServers starts fresh servers, and retires the old ones as the readiness of all servers allows.
func (r *run) replaceServers(old, fresh []*host, surge, unavailable int, routes *routes) {
	for deadline := time.Now().Add(rollOutTimeout); len(old) > 0 && time.Now().Before(deadline); {
		if n := min(r.size+surge-len(r.servers), r.size-len(fresh)); n > 0 {
			fresh = append(fresh, routes.launch(n)...)
		}
		routes.pass(2 * time.Second)
		// Old servers count as available, so that one that is down does not stall the roll-out.
		n := min(max(len(old)+len(filter(fresh, isReady))-(r.size-unavailable), 0), len(old))
		r.retire(old[:n])
		old = old[n:]
	}
	if n := r.size - len(r.servers); n > 0 {
		routes.launch(n)
	}
	routes.await()
}

// move opens the groups on other hosts whose nodes already run, and retires the old servers once the new ones are ready. The old
// servers usually become unreachable just before the move, or close the groups.
func (r *run) move() {
	old := r.servers
	fresh := r.addServers(min(r.size, r.servers[0].members))
	r.record("start %v without their groups", fresh)
	r.boot(fresh...)
	r.pass(discoveryTime)
	switch r.rng.IntN(5) {
	case 0, 1:
		r.record("cut off %v", fresh)
		r.cutOff(fresh...)
	case 2:
		r.halt(old)
	case 3:
		r.closeOn(old)
	}
	r.pass(pick(r.rng, 0, 8*time.Second))
	r.launch(fresh)
	r.pass(10 * time.Second)
	if all(fresh, isReady) {
		r.replaceServers(old, fresh, r.size, 0, &routes{run: r})
	}
}

// expectNoLoss returns a function that checks that the writes that exist now still exist, unless empty hosts have bootstrapped
// the group meanwhile as the rules permit.
func (o *oracle) expectNoLoss(g group, during string) (check func()) {
	writes, restarts := o.kept(g), o.restarts[g]
	return func() {
		o.observe()
		if lost := slices.DeleteFunc(writes, o.exists); len(lost) > 0 && o.restarts[g] == restarts {
			o.Errorf("the %s has lost %d writes during %s; the first is %v", g, len(lost), during, lost[0].sale)
		}
	}
}
