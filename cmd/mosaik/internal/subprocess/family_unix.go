//go:build unix

package subprocess

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// identity identifies a process, although process ids are reused.
type identity struct {
	pid   int
	start int64 // the start time, in a unit that depends on the system
}

// process is an entry of the process table.
type process struct {
	identity
	parent, group int
	exited        bool // the process is a zombie
}

// origin identifies the first process of a command. Its fields are exported for encoding/binary.
type origin struct {
	Mark       [26]byte // the command's random entry in markEnv
	Pid, Start int64    // zero until the command has started
}

// family finds and ends the processes of a command. A process is a member if it is the first process, if its parent or the
// leader of its process group is a member, or if its environment has the mark. It is not safe for concurrent use.
type family struct {
	origin     origin
	members    map[identity]bool // as of the last scan
	groups     map[int]bool      // the process groups that members have created, as of the last scan
	terminated map[identity]bool // the processes that have received SIGTERM
}

func newFamily(o origin) *family {
	f := &family{origin: o, members: map[identity]bool{}, groups: map[int]bool{}, terminated: map[identity]bool{}}
	if o.Pid != 0 {
		f.members[identity{int(o.Pid), o.Start}] = true
		f.groups[int(o.Pid)] = true
	}
	return f
}

// scan returns the running members, with parents before their children.
func (f *family) scan() []process {
	table, err := listProcesses()
	if err != nil {
		return f.probe()
	}
	return f.update(table, func(pid int) bool { return bytes.Contains(environment(pid), f.origin.Mark[:]) })
}

// update finds the members in a process table, and returns the running ones with the oldest first.
func (f *family) update(table []process, hasMark func(pid int) bool) []process {
	table = slices.DeleteFunc(table, func(p process) bool {
		return p.exited || p.start < f.origin.Start || p.pid == os.Getpid()
	})
	slices.SortFunc(table, func(a, b process) int { return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(a.pid, b.pid)) })
	found := make(map[int]bool)
	for _, p := range table {
		if !f.members[p.identity] {
			delete(f.groups, p.pid) // The id of a group is reused only after the group has ended.
		}
		found[p.pid] = f.members[p.identity] || hasMark(p.pid)
	}
	for grown := true; grown; { // The order of processes with the same start time is unknown.
		grown = false
		for _, p := range table {
			if !found[p.pid] && (found[p.parent] || found[p.group] || f.groups[p.group]) {
				found[p.pid], grown = true, true
			}
		}
	}
	running := slices.DeleteFunc(table, func(p process) bool { return !found[p.pid] })
	members, groups := make(map[identity]bool), make(map[int]bool)
	for _, p := range running {
		members[p.identity] = true
		if found[p.group] || f.groups[p.group] {
			groups[p.group] = true
		}
	}
	f.members, f.groups = members, groups
	return running
}

// probe replaces scan if the process table is unreadable. It returns the command's process group, with the negative id that
// kill(2) takes, or else its first process.
func (f *family) probe() []process {
	pid := int(f.origin.Pid)
	for _, target := range []int{-pid, pid} {
		if pid != 0 && unix.Kill(target, 0) == nil {
			return []process{{identity: identity{pid: target}, group: -target}}
		}
	}
	return nil
}

// relayed returns the ids of the members to which a nested mosaik forwards the signals that it receives; see tree.forward. The
// first process of a nested command is recognized by a mark that its parent, which is that mosaik, does not have.
func (f *family) relayed(members []process) map[int]bool {
	environments, parents := make(map[int][]byte), make(map[int]int)
	for _, p := range members {
		environments[p.pid], parents[p.pid] = environment(p.pid), p.parent
	}
	relayed := make(map[int]bool)
	for _, first := range members {
		mark := innermostMark(environments[first.pid])
		inherited, parentIsMember := environments[first.parent]
		isNestedMark := len(mark) > 0 && !bytes.Equal(mark, f.origin.Mark[:])
		if !isNestedMark || !parentIsMember || bytes.Contains(inherited, mark) {
			continue
		}
		for _, p := range members {
			// The count ends the walk if a reused id has made the table cyclic.
			for pid, steps := p.pid, 0; p.group == first.group && pid != 0 && steps < len(members); pid, steps = parents[pid], steps+1 {
				relayed[p.pid] = relayed[p.pid] || bytes.Contains(environments[pid], mark)
			}
		}
	}
	return relayed
}

// innermostMark returns the last mark in an environment, or nil.
func innermostMark(environment []byte) []byte {
	for entry := range bytes.SplitSeq(environment, []byte{0}) {
		if marks, ok := bytes.CutPrefix(entry, []byte(markEnv+"=")); ok {
			return marks[bytes.LastIndexByte(marks, ' ')+1:]
		}
	}
	return nil
}

// end sends SIGTERM to the members, and kills those that remain after gracePeriod. Processes that start meanwhile receive no
// SIGTERM, because they may be part of the cleanup.
func (f *family) end() error {
	deadline := time.Now().Add(gracePeriod)
	members := f.scan()
	relayed := f.relayed(members)
	for _, p := range members {
		if !f.terminated[p.identity] && !relayed[p.pid] { // Many programs skip their cleanup after a second signal.
			_ = unix.Kill(p.pid, unix.SIGTERM) // kill reports the processes that remain.
		}
		_ = unix.Kill(p.pid, unix.SIGCONT) // A stopped process cannot clean up.
	}
	for len(f.scan()) > 0 && time.Now().Before(deadline) {
		time.Sleep(min(pollInterval, time.Until(deadline)))
	}
	return f.kill()
}

// kill sends SIGKILL to the members until none is left. It fails if some remain after killTimeout.
func (f *family) kill() error {
	deadline := time.Now().Add(killTimeout)
	for overdue := false; ; overdue = time.Now().After(deadline) {
		var pids []int
		for _, p := range f.scan() {
			pids = append(pids, p.pid)
			_ = unix.Kill(p.pid, unix.SIGKILL) // The next scan shows the result.
		}
		for group := range f.groups {
			_ = unix.Kill(-group, unix.SIGKILL) // This also reaches a process that has started since the scan.
		}
		switch {
		case len(pids) == 0:
			return nil
		case overdue:
			return fmt.Errorf("the processes %v of the command have not ended; they belong to another user or are blocked in the kernel", pids)
		}
		time.Sleep(pollInterval)
	}
}
