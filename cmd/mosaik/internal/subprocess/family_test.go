//go:build unix

package subprocess

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// TestFamilyHasExactlyTheDescendants runs random histories of processes that start, change their group, and exit. A scan never
// includes a stranger, and includes each descendant that has the mark, was in the previous scan, or has a parent in this one.
func TestFamilyHasExactlyTheDescendants(t *testing.T) {
	t.Parallel()
	type modelProcess struct {
		process
		descends, marked bool
	}
	const shell, root = 1 << 24, 1<<24 + 1 // above all real ids, because a scan omits this process
	rapid.Check(t, func(t *rapid.T) {
		rootGroup := rapid.SampledFrom([]int{shell, root}).Draw(t, "group of the command")
		running := []*modelProcess{
			{process: process{identity: identity{shell, 1}, group: shell}},
			{process: process{identity: identity{root, 2}, parent: shell, group: rootGroup}, descends: true, marked: true},
		}
		f, clock := newFamily(origin{Pid: root, Start: 2}), int64(2)
		seen := map[identity]bool{{root, 2}: true}
		pick := func(t *rapid.T) *modelProcess { return rapid.SampledFrom(running).Draw(t, "process") }
		t.Repeat(map[string]func(*rapid.T){
			"start": func(t *rapid.T) {
				parent, pid := pick(t), root
				for slices.ContainsFunc(running, func(p *modelProcess) bool { return p.pid == pid || p.group == pid }) {
					pid++ // Ids are reused as soon as the system allows it.
				}
				clock++
				running = append(running, &modelProcess{
					process{identity: identity{pid, clock}, parent: parent.pid, group: parent.group},
					parent.descends, parent.marked && rapid.Bool().Draw(t, "keeps the environment"),
				})
			},
			"create a group": func(t *rapid.T) {
				p := pick(t)
				p.group = p.pid
			},
			"exit": func(t *rapid.T) {
				gone := pick(t)
				if gone.pid == shell {
					t.Skip()
				}
				running = slices.DeleteFunc(running, func(p *modelProcess) bool { return p == gone })
				for _, p := range running {
					if p.parent == gone.pid {
						p.parent = 1
					}
				}
			},
			"": func(t *rapid.T) {
				var table []process
				marked := make(map[int]bool)
				for _, p := range running {
					table, marked[p.pid] = append(table, p.process), p.marked
				}
				found := make(map[int]bool)
				for _, p := range f.update(table, func(pid int) bool { return marked[pid] }) {
					found[p.pid] = true
				}
				for _, p := range running {
					isLinked := p.marked || seen[p.identity] || found[p.parent]
					if found[p.pid] && !p.descends || isLinked && !found[p.pid] {
						t.Fatalf("found: %t, for %+v", found[p.pid], *p)
					}
					seen[p.identity] = found[p.pid]
				}
			},
		})
	})
}

// TestFamilyIgnoresReusedGroup checks that a stranger's process group is spared if it has got the id of the command's group
// between two scans.
func TestFamilyIgnoresReusedGroup(t *testing.T) {
	t.Parallel()
	const reused = 1 << 24
	strangers := []process{
		{identity: identity{reused, 5}, parent: 1, group: reused},
		{identity: identity{reused + 1, 6}, parent: reused, group: reused},
	}
	f := newFamily(origin{Pid: reused, Start: 2})
	if found := f.update(strangers, func(int) bool { return false }); len(found) > 0 || len(f.groups) > 0 {
		t.Errorf("the family has the processes %v and the groups %v", found, f.groups)
	}
}
