package histories

import (
	"fmt"
	"slices"
	"time"
)

// volume is the content of a disk that is not in use.
type volume struct {
	dir, key string
	data     *storage
}

// injectFaults starts the hosts and runs the random schedule.
func (r *run) injectFaults() {
	faults := []func(){r.restart, r.restart, r.stopSome}
	if !r.servers[0].local {
		faults = append(faults, r.partition, r.partition, r.restartApart)
	}
	// Each kind of damage is missing from half of the seeds, so that its exceptions cannot hide the effects of other faults.
	for _, damage := range [][]func(){{r.replace}, {r.unmount}, {r.rollBack, r.rollBack}} {
		if r.medium == onDisk && r.rng.IntN(2) == 0 {
			faults = append(faults, damage...)
		}
	}
	if r.rng.IntN(3) == 0 {
		faults = append(faults, r.closeSome, r.replaceWhileClosed)
	}
	changes := r.fleetChanges()
	r.firstStart()
	steps := 8 + r.rng.IntN(10)
	changeAt := pick(r.rng, 0, r.rng.IntN(steps))
	for step := 0; step < steps; step++ {
		if step == changeAt && len(changes) > 0 {
			pick(r.rng, changes...)()
			steps -= 4 // it takes as long as several faults
		} else if remedies := r.remedies(); len(remedies) > 0 && r.rng.IntN(5) < 2 {
			pick(r.rng, remedies...)()
		} else {
			pick(r.rng, faults...)()
		}
		r.wait()
	}
}

// remedies returns the steps that would end a current fault.
func (r *run) remedies() (steps []func()) {
	if len(r.down()) > 0 {
		steps = append(steps, r.startSome, r.startSome)
	}
	if !all(r.hosts, func(h *host) bool { return h.side == 0 }) {
		steps = append(steps, r.reconnect)
	}
	if len(r.unmounted) > 0 {
		steps = append(steps, r.mount)
	}
	if len(r.servers) > r.size {
		steps = append(steps, r.scaleDown)
	}
	return steps
}

// firstStart starts the hosts together, in a partition, or only some of them.
func (r *run) firstStart() {
	hosts := r.hosts
	switch way := r.rng.IntN(8); {
	case way == 0:
		hosts = r.some(hosts)
	case way == 1 && !r.servers[0].local:
		r.partition()
	case way == 2 && !r.servers[0].local:
		r.record("start all hosts without their groups")
		r.boot(hosts...)
		r.pass(5 * time.Second)
		r.partition()
	}
	r.launch(hosts)
	if r.rng.IntN(4) > 0 {
		r.pass(10 * time.Second) // most schedules start with a complete group
	}
	r.wait()
}

// wait lets time pass. Faults often coincide, and some last beyond each of the product's timeouts.
func (r *run) wait() {
	between := func(low, high time.Duration) time.Duration { return low + time.Duration(r.rng.Int64N(int64(high-low))) }
	var d time.Duration
	switch n := r.rng.IntN(100); {
	case n < 30:
	case n < 50:
		d = between(time.Millisecond, 2*time.Second)
	case n < 92:
		d = between(2*time.Second, 20*time.Second) // elections, bootstraps, leases and RemoveAfter
	case n < 99:
		d = between(recognitionTime, recognitionTime+15*time.Second)
	default:
		d = 5*time.Minute + 30*time.Second // PurgeAfter and RemoveDurableAfter
	}
	r.pass(d)
}

// pass lets the programs work.
func (r *run) pass(d time.Duration) {
	r.oracle.observe()
	if d > busyTime {
		r.quiet.Store(true)
		time.Sleep(d - busyTime)
		r.quiet.Store(false)
		r.oracle.observe()
	}
	time.Sleep(min(d, busyTime))
	r.oracle.observe()
}

// some selects one of the hosts, or less often several or all of them.
func (r *run) some(hosts []*host) []*host {
	return r.shuffled(hosts)[:min(len(hosts), pick(r.rng, 1, 1, 1, 1, 1, 1, 2, 2, 1+r.rng.IntN(len(r.hosts))))]
}

func (r *run) shuffled(hosts []*host) []*host {
	hosts = slices.Clone(hosts)
	r.rng.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	return hosts
}

// down returns the hosts that do not run, or have not opened the groups.
func (r *run) down() []*host { return filter(r.hosts, func(h *host) bool { return !h.isOpen() }) }

// launch starts the programs of hosts, and their nodes unless these run already.
func (r *run) launch(hosts []*host) {
	if len(hosts) == 0 {
		return
	}
	r.record("start %v", hosts)
	r.boot(filter(hosts, func(h *host) bool { return !h.running() })...)
	r.open(hosts...)
	for _, h := range hosts {
		r.oracle.started(h)
		r.programs[h] = r.startProgram(h)
	}
}

// halt stops those of the hosts that run, in a random way.
func (r *run) halt(hosts []*host) {
	way := pick(r.rng, "kill", "kill", "power off", "shut down", "shut down")
	if way == "power off" && r.servers[0].local {
		way = "kill"
	}
	r.haltBy(way, hosts)
}

func (r *run) haltBy(way string, hosts []*host) {
	for _, h := range filter(hosts, (*host).running) {
		r.record("%s %v", way, h)
		r.oracle.observe()
		switch p := r.programs[h]; way {
		case "shut down":
			p.stop()
			r.oracle.departs(h)
			r.shutDown(h)
		case "kill":
			p.crash(func() { r.kill(h) })
		default:
			p.crash(func() { r.powerOff(h) })
		}
		r.oracle.stopped(h)
	}
}

// closeOn stops the programs on the members among the hosts, and closes their groups. The nodes keep running.
func (r *run) closeOn(hosts []*host) {
	for _, h := range filter(hosts, (*host).isMember) {
		r.record("close the groups on %v", h)
		r.oracle.observe()
		r.programs[h].stop()
		r.oracle.departs(h)
		r.closeGroups(h)
		r.oracle.stopped(h)
	}
}

func (r *run) closeSome() { r.closeOn(r.some(r.hosts)) }

// replaceWhileClosed closes the groups everywhere, and opens them on a majority of the servers, which have lost their data meanwhile.
func (r *run) replaceWhileClosed() {
	r.closeOn(r.hosts)
	hosts := r.shuffled(filter(r.servers, r.isMounted))
	hosts = hosts[:min(len(hosts), len(r.servers)/2+1)]
	r.halt(hosts)
	if r.medium == onDisk {
		for _, h := range hosts {
			r.replaceDisk(h)
		}
	}
	r.launch(hosts)
	r.pass(8 * time.Second)
}

func (r *run) stopSome()  { r.halt(r.some(r.up())) }
func (r *run) startSome() { r.launch(pick(r.rng, r.down(), r.some(r.down()))) }

func (r *run) restart() {
	hosts := r.some(r.hosts)
	r.halt(hosts)
	r.launch(hosts)
}

// restartApart restarts all hosts on one side of a new partition, and leaves them the time to bootstrap.
func (r *run) restartApart() {
	r.partition()
	side := pick(r.rng, r.hosts...).side
	hosts := filter(r.hosts, func(h *host) bool { return h.side == side })
	r.halt(hosts)
	r.launch(hosts)
	r.pass(8 * time.Second)
}

// partition cuts off some hosts, in addition to an existing partition or instead of it.
func (r *run) partition() {
	if r.rng.IntN(3) > 0 {
		for _, h := range r.hosts {
			h.side = 0
		}
	}
	r.cutOff(r.some(r.hosts)...)
	r.announce()
	sides := map[int][]*host{}
	for _, h := range r.hosts {
		sides[h.side] = append(sides[h.side], h)
	}
	r.record("partition %v", sides)
}

func (r *run) reconnect() {
	r.record("heal the network")
	r.heal()
}

// damageDisks is like changeDisks. Sometimes the changed hosts then meet only one that has missed the last writes.
func (r *run) damageDisks(hosts []*host, change func(*host)) {
	others := filter(r.servers, func(h *host) bool { return !slices.Contains(hosts, h) })
	if len(others) == 0 || r.rng.IntN(3) > 0 {
		r.changeDisks(hosts, change)
		return
	}
	lagging := []*host{pick(r.rng, others...)}
	r.halt(lagging)
	r.pass(5 * time.Second)
	r.halt(r.servers)
	r.changeDisks(hosts, change)
	r.launch(lagging)
	r.pass(5 * time.Second)
}

// changeDisks stops hosts, calls change for each, and usually starts them again.
func (r *run) changeDisks(hosts []*host, change func(*host)) {
	r.halt(hosts)
	for _, h := range hosts {
		change(h)
	}
	if r.rng.IntN(4) > 0 {
		r.launch(hosts)
	}
}

// emptyVolume returns an empty disk for a host, with the host's key or with a new one.
func (r *run) emptyVolume(h *host) volume {
	v := volume{dir: r.TempDir(), key: h.key}
	if r.rng.IntN(2) == 0 {
		r.keys++
		v.key = fmt.Sprint("replacement ", r.keys)
	}
	v.data = r.oracle.newStorage(v.dir)
	return v
}

// attach gives a stopped host another disk, and returns the previous one.
func (r *run) attach(h *host, v volume, what string) volume {
	r.record("%v gets %s, with the same key: %t", h, what, v.key == h.key)
	previous := volume{dir: h.dir, key: h.key, data: r.oracle.attach(h, v.data)}
	h.dir, h.key = v.dir, v.key
	return previous
}

func (r *run) isMounted(h *host) bool { _, unmounted := r.unmounted[h]; return !unmounted }

// replace destroys the disks of some hosts.
func (r *run) replace() { r.damageDisks(r.some(filter(r.servers, r.isMounted)), r.replaceDisk) }

func (r *run) replaceDisk(h *host) {
	delete(r.images, h)
	r.oracle.destroy(r.attach(h, r.emptyVolume(h), "an empty disk").data)
}

// unmount lets some hosts run on an empty directory until their volumes are mounted.
func (r *run) unmount() {
	r.damageDisks(r.some(filter(r.servers, r.isMounted)), func(h *host) {
		r.unmounted[h] = r.attach(h, r.emptyVolume(h), "an empty directory instead of its volume")
	})
}

// mount gives all hosts their volumes back, which hide the directories that the hosts have used meanwhile.
func (r *run) mount() {
	r.changeDisks(filter(r.servers, func(h *host) bool { return !r.isMounted(h) }), func(h *host) {
		v := r.unmounted[h]
		delete(r.unmounted, h)
		r.oracle.remount(v.data, r.attach(h, v, "its volume back").data)
	})
}

// rollBack restores the image of a host's disk. If no host has an image, it takes some.
func (r *run) rollBack() {
	mounted := filter(r.servers, r.isMounted)
	imaged := filter(mounted, func(h *host) bool { _, ok := r.images[h]; return ok })
	if len(imaged) == 0 {
		r.changeDisks(r.some(mounted), func(h *host) {
			r.record("take an image of %v", h)
			dir := r.copyDir(h.dir)
			r.images[h] = volume{dir: dir, key: h.key, data: r.oracle.image(h, dir)}
		})
		r.pass(pick(r.rng, 0, recognitionTime+5*time.Second))
		return
	}
	r.damageDisks(r.some(imaged), func(h *host) {
		image := r.images[h]
		delete(r.images, h)
		current := r.attach(h, image, "its old image")
		r.oracle.outdate(image.data, current.data)
		r.oracle.destroy(current.data)
	})
}

// repair ends all faults, without any order to a group.
func (r *run) repair() {
	r.mount()
	r.reconnect()
	r.launch(r.down())
}
