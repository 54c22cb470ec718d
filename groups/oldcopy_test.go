package groups_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// copyableDisk is a fakeDisk that stores notes, and can be copied while it is in use.
type copyableDisk struct {
	*fakeDisk // its mutex also guards the following fields
	notes     map[id.ID][]byte
	batches   map[id.ID][]logstore.Batch
}

func newCopyableDisk() *copyableDisk {
	return &copyableDisk{newFakeDisk(), make(map[id.ID][]byte), make(map[id.ID][]logstore.Batch)}
}

func (d *copyableDisk) LoadNote(group id.ID) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.notes[group], nil
}

func (d *copyableDisk) SaveNote(group id.ID, note []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.notes[group] = slices.Clone(note)
	return nil
}

func (d *copyableDisk) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	l, err := d.fakeDisk.Open(group, notify)
	return copyableLog{l, d, group}, err
}

// copyableLog records its batches on the disk.
type copyableLog struct {
	logstore.Log
	disk  *copyableDisk
	group id.ID
}

func (l copyableLog) Submit(b logstore.Batch) (seq uint64, safe bool, err error) {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	b.Entries = slices.Clone(b.Entries)
	l.disk.batches[l.group] = append(l.disk.batches[l.group], b)
	return l.Log.Submit(b)
}

// clone returns a disk with the current logs and notes, as a volume snapshot does. It does not copy snapshot images.
func (d *copyableDisk) clone(t *testing.T) *copyableDisk {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	c := newCopyableDisk()
	maps.Copy(c.notes, d.notes)
	for group, batches := range d.batches {
		l, err := c.Open(group, nil)
		equal(t, "open the copy", err, nil)
		for _, b := range batches {
			_, _, err := l.Submit(b)
			equal(t, "write the copy", err, nil)
		}
	}
	return c
}

// A member remembers across its restarts how far the stores of its peers have advanced. A voter that lacks a command
// therefore forms a quorum with a peer's current store, but never with an old copy, which would lose that command.
func TestRestartedMemberRecognizesOldCopy(t *testing.T) {
	t.Parallel()
	for _, leader := range []string{"witness", "restored", "absent"} {
		for _, stop := range []string{"kill", "close"} {
			for _, store := range []string{"old copy", "current copy"} {
				t.Run(fmt.Sprintf("%s leads, %s, %s", leader, stop, store), func(t *testing.T) {
					simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
						stops := map[string]func(int){"kill": net.Kill, "close": net.Close}
						checkRestartFromCopy(t, net, leader, stops[stop], store == "old copy")
					})
				})
			}
		}
	}
}

// checkRestartFromCopy stops three voters, and restarts two of them: the witness, which has missed the last command,
// and the restored member, which starts from a copy of its store. The absent member has all commands, and returns last.
func checkRestartFromCopy(t *testing.T, net *testnet.Sim, leader string, stop func(int), isOld bool) {
	const witness, restored, absent = 0, 1, 2
	roles, key := []string{"witness", "restored", "absent"}, groups.RandomKey()
	disks := []*copyableDisk{newCopyableDisk(), newCopyableDisk(), newCopyableDisk()}
	gs := make([]*counterGroup, len(disks))
	open := func(i int) {
		opts := []groups.Option{groups.WithStorage(disks[i]), groups.ExpectMembers(len(gs))}
		if roles[i] != leader {
			opts = append(opts, groups.WithPreference(groups.Reluctant))
		}
		gs[i] = join(t, net.Node(i), key, opts...)
	}
	restart := func(i int) {
		net.Restart(i)
		open(i)
	}
	waitOnline := func(members ...int) {
		for _, i := range members {
			within(t, time.Minute, roles[i]+" online", gs[i].When().Online)
		}
	}
	for i := range gs {
		open(i)
	}
	waitOnline(witness, restored, absent)
	waitForMembership(t, gs)
	net.WaitFor("the leader", func() bool { return gs[slices.Index(roles, leader)].Status().Role == groups.Leader })

	waitForIndex(t, gs[restored], execute(t, gs[absent], 1).Index)
	image := disks[restored].clone(t)
	execute(t, gs[absent], 10)
	time.Sleep(35 * time.Second) // members report the progress of their stores every 30 s
	stop(witness)
	net.WaitFor("another leader", func() bool {
		return gs[restored].Status().Role == groups.Leader || gs[absent].Status().Role == groups.Leader
	})
	execute(t, gs[absent], 100)
	net.Kill(absent)
	net.Kill(restored)
	if !isOld {
		image = disks[restored].clone(t)
	}
	disks[restored] = image

	// A run of the witness without any peer must not erase what it knows.
	restart(witness)
	time.Sleep(time.Second)
	stop(witness)
	restart(witness)
	restart(restored)
	if isOld {
		time.Sleep(30 * time.Second)
		for _, i := range []int{witness, restored} {
			if s := gs[i].Status(); s.Online {
				t.Fatalf("the %s member is online without the last command:\n%v", roles[i], s)
			}
		}
	} else {
		waitOnline(witness, restored)
	}

	restart(absent)
	waitOnline(witness, restored, absent)
	for i, g := range gs {
		equal(t, "sum of the "+roles[i]+" member", query(t, g, groups.Strong).Value, 111)
	}
}
