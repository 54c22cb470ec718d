package histories

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/status"
)

// callContext returns the context for one call.
func (l *lab) callContext() context.Context {
	ctx, cancel := context.WithTimeout(l.Context(), callTimeout)
	l.Cleanup(cancel)
	return ctx
}

// await waits until a condition holds, for long enough that a group removes a lost member on disk.
func (l *lab) await(what string, cond func() bool) {
	l.Helper()
	if !eventually(recoveryTimeout, cond) {
		l.Fatalf("timed out waiting for: %s", what)
	}
}

// awaitAll waits until a condition holds for all groups on all of the hosts.
func (l *lab) awaitAll(what string, hosts []*host, cond func(*host, group) bool) {
	l.Helper()
	l.await(what, func() bool {
		return all(hosts, func(h *host) bool {
			return !slices.ContainsFunc(allGroups, func(g group) bool { return !cond(h, g) })
		})
	})
}

// awaitReady waits until the hosts are ready in one history of each group, and are its only members.
func (l *lab) awaitReady(hosts ...*host) {
	l.Helper()
	voters := len(hosts)
	if voters == 4 {
		voters = 3
	}
	l.awaitAll(fmt.Sprint(hosts, " are ready"), hosts, func(h *host, g group) bool {
		s := h.status(g)
		return s.Ready && united(g, hosts) && len(s.Members) == len(hosts) && s.Voters == voters && len(s.Conflicts) == 0
	})
}

// wantUnited checks that the hosts are soon online in one history of each group, and that both data groups have exactly these sales.
func (l *lab) wantUnited(hosts []*host, sales ...sale) {
	l.Helper()
	for _, g := range allGroups {
		if !eventually(settleTime, func() bool { return united(g, hosts) }) {
			l.Fatalf("%v are not online in one history of the %s", hosts, g)
		}
	}
	for _, g := range dataGroups {
		l.wantSales(g, hosts, sales...)
	}
}

// wantSales checks that the hosts' replicas of a group soon have exactly these sales.
func (l *lab) wantSales(g group, hosts []*host, sales ...sale) {
	l.Helper()
	want := map[string]string{}
	for _, s := range sales {
		want[s.Seat] = s.Buyer
	}
	for _, h := range hosts {
		if !eventually(10*time.Second, func() bool { return maps.Equal(h.buyers(g), want) }) {
			l.Errorf("the %s on %v has %v, want %v", g, h, h.buyers(g), want)
		}
	}
}

// sell makes sales that both data groups must acknowledge.
func (l *lab) sell(h *host, sales ...sale) {
	l.Helper()
	for _, s := range sales {
		for _, g := range dataGroups {
			if sold, err := h.trySell(l.callContext(), g, s); !sold {
				l.Fatalf("the %s on %v has not acknowledged %v: %v", g, h, s, err)
			}
		}
	}
}

// acquire returns a lease that the lock must grant.
func (l *lab) acquire(h *host) *collections.Lease {
	l.Helper()
	lease, ok, err := h.locker.TryAcquire(l.callContext())
	if !ok {
		l.Fatalf("%v has not acquired the lock: %v", h, err)
	}
	return lease
}

// wantRejected checks that calls to the groups fail on a host, with errors that contain the phrases.
func (l *lab) wantRejected(h *host, which []group, phrases ...string) {
	l.Helper()
	for _, g := range which {
		var err error
		if g == theLock {
			_, _, err = h.locker.TryAcquire(l.callContext())
		} else {
			_, err = h.trySell(l.callContext(), g, sale{"rejected", h.String()})
		}
		if err == nil {
			l.Fatalf("the %s on %v serves calls", g, h)
		}
		for _, phrase := range phrases {
			if !strings.Contains(err.Error(), phrase) {
				l.Errorf("the error of the %s on %v lacks %q: %v", g, h, phrase, err)
			}
		}
	}
}

// wantOnlyJoins checks that the hosts bootstrap no group, and that their errors name both remedies.
func (l *lab) wantOnlyJoins(hosts ...*host) {
	l.Helper()
	for _, h := range hosts {
		l.wantRejected(h, allGroups, "MOSAIK_MEMBERS", "list all hosts")
	}
}

// report returns a group's part of the status of a node, which has the codes.
func (h *host) report(g group) status.Group {
	groups := h.net.Status().Groups
	return groups[slices.IndexFunc(groups, func(s status.Group) bool { return s.ID == h.status(g).Group })]
}

// wantOffline checks that the groups on a host are offline with a code, and reject calls.
func (l *lab) wantOffline(h *host, which []group, code status.Code) {
	l.Helper()
	l.wantRejected(h, which)
	for _, g := range which {
		if s := h.report(g); s.Online || s.Code != code {
			l.Errorf("the %s on %v has the code %q, want %q: %s", g, h, s.Code, code, s.Reason)
		}
	}
}

// wantConflict checks that two histories of both data groups stay apart, that only one of them is online, and that the status of all
// hosts has the command that ends the conflict.
func (l *lab) wantConflict(serving, offline []*host) {
	l.Helper()
	time.Sleep(settleTime)
	for _, g := range dataGroups {
		kept, other := serving[0].status(g).History, offline[0].status(g).History
		if !united(g, serving) || kept == other {
			l.Fatalf("%v are not online in a history of the %s that is separate from %v", serving, g, offline)
		}
		for _, h := range slices.Concat(serving, offline) {
			s, rival := h.report(g), kept
			if slices.Contains(serving, h) {
				rival = other
			}
			if !slices.Equal(s.Conflicts, []string{rival}) {
				l.Errorf("the %s on %v has the conflicts %v, want %s", g, h, s.Conflicts, rival)
			}
			if text := s.Reason + strings.Join(s.Notes, " "); !strings.Contains(text, "mosaik merge ") || !strings.Contains(text, "--keep "+kept) {
				l.Errorf("the status of the %s on %v has no command that keeps %s: %s", g, h, kept, text)
			}
		}
	}
	for _, h := range offline {
		l.wantOffline(h, dataGroups, status.CodeHistoryConflict)
	}
}

// merge resolves the conflicts of both data groups on a host, and keeps its histories.
func (l *lab) merge(h *host, opts ...groups.MergeOption) {
	l.Helper()
	for g, merge := range map[group]func(context.Context, string, ...groups.MergeOption) error{theMap: h.seats.Merge, theLedger: h.ledger.Merge} {
		s := h.status(g)
		if err := merge(l.callContext(), s.Conflicts[0], append(opts, groups.KeepHistory(s.History))...); err != nil {
			l.Fatalf("merge the %s on %v: %v", g, h, err)
		}
	}
}

// savedCopies returns the files in which a store has saved dropped writes.
func savedCopies(dir string) []string {
	return must(filepath.Glob(filepath.Join(dir, "dropped", "*", "*")))
}

// wantSaved checks that a host reports dropped writes of a group, in a note that names a saved copy with the sale.
func (l *lab) wantSaved(h *host, g group, dropped sale) {
	l.Helper()
	var note string
	reported := eventually(settleTime, func() bool {
		s := h.report(g)
		i := slices.Index(s.NoteCodes, status.CodeWritesDropped)
		if i >= 0 {
			note = s.Notes[i]
		}
		return i >= 0
	})
	if !reported {
		l.Errorf("the %s on %v reports no dropped writes, and the store has the copies %v", g, h, savedCopies(h.dir))
		return
	}
	hasSale := func(path string) bool {
		return strings.Contains(note, path) && bytes.Contains(must(os.ReadFile(path)), []byte(dropped.Buyer))
	}
	if copies := savedCopies(h.dir); !slices.ContainsFunc(copies, hasSale) {
		l.Errorf("the note of the %s on %v names none of %v that has %v: %s", g, h, copies, dropped, note)
	}
}
