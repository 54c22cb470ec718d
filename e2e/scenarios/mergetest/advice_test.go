package mergetest

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// printedMerge matches a command in a note, with the history to keep and the flags after it as its groups.
var printedMerge = regexp.MustCompile(`"mosaik merge [^"]+ \w+ --keep (\w+) ([^"]*)"`)

// wantCommands checks the merge commands in a text, each given as the history to keep and its flags.
func (l *lab) wantCommands(text string, want ...string) {
	l.Helper()
	var got []string
	for _, match := range printedMerge.FindAllStringSubmatch(text, -1) {
		got = append(got, match[1]+" "+match[2])
	}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		l.Errorf("got the commands %q, want %q: %s", got, want, text)
	}
}

// wantRefused checks that a merge fails and changes nothing, and returns the text of its error.
func (l *lab) wantRefused(h *host, opts ...groups.MergeOption) string {
	l.Helper()
	err := h.Merge(l.Context(), h.status().Conflicts[0], opts...)
	if !errors.Is(err, groups.ErrNotApplied) {
		l.Fatalf("Merge on host %d returns %v, want ErrNotApplied", h.index, err)
	}
	l.awaitConflict()
	return err.Error()
}

// A test installation with more commands meets production, and neither has a number of members. Both keep serving, and the operator
// has to choose.
func TestStrangerStopsNoService(t *testing.T) {
	tier.Need(t, tier.CI, "it runs six nodes")
	runLab(t, kindMap, func(l *lab) {
		l.useNoPolicy()
		production, test := l.bootstrap(3, onDisk), l.bootstrap(3, onDisk)
		orders := l.write(production[0], series(put, "order", 2)...)
		l.write(test[0], append(series(put, "load", 20), write{action: clearAll})...)
		l.heal()
		l.awaitConflict()
		if !united(production) || !united(test) {
			l.Fatalf("production is online: %v; the test is online: %v", united(production), united(test))
		}
		orders = append(orders, l.write(production[1], write{action: put, key: "during"})...)

		kept, both := production[0].history(), []string{production[0].history() + " --yes", test[0].history() + " --yes"}
		for _, h := range []*host{production[0], test[0]} {
			l.wantCommands(h.status().Note, both...)
			l.wantCommands(l.wantRefused(h), both...)
		}
		l.wantRefused(test[0], groups.KeepHistory("0123456789"))
		l.wantRefused(test[0], groups.KeepHistory(kept), nil)
		l.orderMerge(test[0], groups.KeepHistory(kept))
		l.await("production has its orders", func() bool {
			return all(l.hosts, func(h *host) bool {
				return !slices.ContainsFunc(orders, func(w write) bool { return !slices.Contains(h.state(), item{w.key, w.value}) })
			})
		})
	})
}

// Graceful stops leave one member of a history in memory, and its replacements start another history with more voters. The advice
// keeps the original, also if its last member has joined only after the other voters had left.
func TestAdviceKeepsDrainedOriginal(t *testing.T) {
	for _, name := range []string{"voter-is-left", "late-observer-is-asked"} {
		t.Run(name, func(t *testing.T) {
			runLab(t, kindJournal, func(l *lab) {
				l.useNoPolicy()
				l.use(smallLog)
				original := l.bootstrap(3, inMemory)
				orders := state{}.after(l.kind, l.write(original[0], series(put, "order", 5)...)...)
				for _, h := range original[1:] {
					l.stop(l.net.Close, h)
				}
				original = original[:1]
				l.await("one voter", func() bool { s := original[0].status(); return s.Online && s.Voters == 1 })
				l.compact(original...)
				defaults := slices.Clone(l.options)
				if name == "late-observer-is-asked" { // its snapshot does not show the former voters
					l.use(groups.WithPreference(groups.Observer))
					original = append(l.add(1, inMemory, original...), original...)
					l.awaitUnited(original...)
				}
				time.Sleep(time.Hour)
				l.options = defaults
				replacements := l.bootstrap(3, inMemory)
				l.write(replacements[0], series(put, "new", 2)...)
				l.heal()
				l.awaitConflict()

				kept, dropped := original[0].history(), replacements[0].history()
				if !united(original) || replacements[0].status().Online {
					l.Errorf("the original is online: %v; the other history: %v", united(original), replacements[0].status().Online)
				}
				facts := regexp.MustCompile(fmt.Sprintf(`%s is 1h[^;]* old and has up to %d unique writes, and %s is (\d+m ?)?(\d+s)? old and has up to 2 unique writes`,
					kept, original[0].status().Committed, dropped))
				for _, h := range []*host{original[0], replacements[0]} {
					note := h.status().Note
					if !facts.MatchString(note) || strings.Contains(note, "save a copy") {
						l.Errorf("host %d has the note %q", h.index, note)
					}
					refusal := l.wantRefused(h)
					for _, text := range []string{note, refusal} {
						l.wantCommands(text, kept+" --drop-writes --yes")
						if !strings.Contains(text, "drop up to 2 writes of "+dropped+" without a copy") {
							l.Errorf("the number of dropped writes is missing: %s", text)
						}
					}
				}
				l.wantCommands(l.wantRefused(original[0], groups.KeepHistory(dropped)), dropped+" --drop-writes --yes")
				l.orderMerge(replacements[0], groups.DropWrites())
				l.awaitState(orders, l.up()...)
			})
		})
	}
}

// Only a history that saves no copy needs the consent to drop its writes.
func TestConsentDependsOnLoser(t *testing.T) {
	runLab(t, kindJournal, func(l *lab) {
		l.useNoPolicy()
		stored, volatile := l.bootstrap(1, onDisk)[0], l.bootstrap(1, inMemory)[0]
		saved := state{}.after(l.kind, l.write(stored, series(put, "stored", 3)...)...)
		kept := state{}.after(l.kind, l.write(volatile, series(put, "volatile", 2)...)...)
		l.heal()
		l.awaitConflict()
		l.wantCommands(l.wantRefused(stored), stored.history()+" --drop-writes --yes")
		l.orderMerge(stored, groups.KeepHistory(volatile.history()))
		l.awaitState(kept, l.hosts...)
		l.wantCopy(saved, stored)
	})
}

// A history on disk needs that consent too if its store cannot save a copy. Both sides know that.
func TestConsentWithoutArchive(t *testing.T) {
	runLab(t, kindJournal, func(l *lab) {
		l.useNoPolicy()
		stored, bare := l.bootstrap(1, onDisk)[0], l.bootstrap(1, noArchive)[0]
		kept := state{}.after(l.kind, l.write(stored, series(put, "stored", 3)...)...)
		l.write(bare, series(put, "bare", 2)...)
		l.heal()
		l.awaitConflict()
		keep := groups.KeepHistory(stored.history())
		for _, h := range l.hosts {
			l.wantCommands(h.status().Note, stored.history()+" --drop-writes --yes", bare.history()+" --yes")
			l.wantCommands(l.wantRefused(h, keep), stored.history()+" --drop-writes --yes")
		}
		l.orderMerge(stored, keep, groups.DropWrites())
		l.awaitState(kept, l.hosts...)
	})
}
