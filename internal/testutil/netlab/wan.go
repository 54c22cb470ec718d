//go:build linux

package netlab

import (
	"errors"
	"strconv"

	"golang.org/x/sys/unix"
)

// WAN is a set of sites with a [Line] between each pair. A site is a namespace that has routes only to the other sites.
// Processes at one site share its links, and reach each other without delay. All methods are safe for concurrent use.
type WAN struct {
	sites []*Namespace
	lines map[[2]int]*Line // by pair of sites, in ascending order
}

// NewWAN connects n sites. The process must be [Private]. NewWAN returns [ErrNoTun] if the host has no TUN devices.
func NewWAN(n int, q Quality) (*WAN, error) {
	w := &WAN{lines: make(map[[2]int]*Line)}
	for range n {
		if err := w.addSite(q); err != nil {
			w.Close()
			return nil, err
		}
	}
	return w, nil
}

func (w *WAN) addSite(q Quality) error {
	site, err := NewNamespace()
	if err != nil {
		return err
	}
	added := len(w.sites)
	w.sites = append(w.sites, site)
	for i := range added {
		line, err := site.connectLine(deviceTo(i), w.sites[i], deviceTo(added), unix.IFF_TUN, q)
		if err != nil {
			return err
		}
		w.lines[[2]int{i, added}] = line
		if err := errors.Join(w.route(i, added), w.route(added, i)); err != nil {
			return err
		}
	}
	return nil
}

func deviceTo(site int) string { return "wan" + strconv.Itoa(site) }

// route adds the route from one site to another. It selects CUBIC, so that results do not depend on the host's default.
func (w *WAN) route(from, to int) error {
	return w.sites[from].IP(
		"addr add "+w.Addr(from)+"/32 dev "+deviceTo(to),
		"route add "+w.Addr(to)+"/32 dev "+deviceTo(to)+" congctl cubic",
	)
}

// Addr returns the IPv4 address of a site.
func (w *WAN) Addr(site int) string { return "10.77.0." + strconv.Itoa(site+1) }

// Inside calls do in the namespace of a site. Any processes that it starts also run there.
func (w *WAN) Inside(site int, do func() error) error { return w.sites[site].Inside(do) }

// Traffic returns the bytes that were delivered between two sites in both directions, including IP headers.
func (w *WAN) Traffic(a, b int) int64 { return w.lines[[2]int{min(a, b), max(a, b)}].delivered.Load() }

// Disconnect makes all links of a site drop their packets. The other sites receive no error.
func (w *WAN) Disconnect(site int) error {
	var commands []string
	for other := range w.sites {
		if other != site {
			commands = append(commands, "link set "+deviceTo(other)+" down")
		}
	}
	return w.sites[site].IP(commands...)
}

// Close removes the network. All processes in the namespaces must have exited.
func (w *WAN) Close() {
	for _, line := range w.lines {
		line.Close()
	}
	for _, site := range w.sites {
		site.Close()
	}
}
