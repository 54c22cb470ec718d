package statetest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/machinetest"
)

var (
	binaryKey = []byte{'u', 0, 0, 200}
	opening   = []command{{Key: binaryKey, Open: 100, Trader: "ann"}, {Key: []byte("b"), Open: 7}, {Word: strings.Repeat("a", 50)}}
	fill      = command{Key: binaryKey, Fill: 60, Trader: "bob"}
)

const (
	opened = `7 "" Mar 1 00:00, 100 "ann" Mar 1 00:00, 50`
	filled = `7 "" Mar 1 00:00, 40 "bob" Apr 1 00:00, 50`
)

func TestRestoredMembersBehaveAlike(t *testing.T) {
	inBothModes(t, func(c *cluster) {
		c.do(opening...)
		c.grow()
		for i := range voters {
			c.restart(i)
			c.net.WaitFor("all to vote", func() bool { return c.members[i].Status().Voters == voters })
		}
		c.do(fill)
		c.expect(filled)
		c.check(c.members[0].Verify(c.Context()))
	})
}

func TestCheckAcceptsState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if err := machinetest.Check(newExchange, append(opening, fill), []struct{}{{}}); err != nil {
			t.Error(err)
		}
	})
}

// Each member restores at another time, so each has other orders that share the package-level fees.
func TestMembersDifferInSharing(t *testing.T) {
	inBothModes(t, func(c *cluster) {
		want := "0"
		for i := range voters {
			c.do(command{Key: []byte{byte(i)}, Open: 1})
			want = `1 "" Mar 1 00:00, ` + want
			c.grow()
			c.restart(i)
		}
		c.do(command{Key: binaryKey, Open: 1})
		want = `1 "" Mar 1 00:00, ` + want
		// The leader's snapshot is not always the one whose root is in the log.
		for i := range voters {
			c.grow()
			c.check(c.members[i].LeadershipTransfer(c.Context(), c.net.Node((i+1)%voters).ID()))
			if i == 0 {
				c.join(voters)
			} else {
				c.stop(voters)
				if c.dirs != nil {
					c.dirs[voters] = c.TempDir()
				}
				c.start(voters)
			}
			c.expect(want)
		}
		for i := range voters {
			c.restart(i)
		}
		c.expect(want)
		c.check(c.members[0].Verify(c.Context()))
	})
}

func TestDivergenceIsStillFound(t *testing.T) {
	simulate(t, false, func(c *cluster) {
		c.do(opening...)
		c.do(command{Key: binaryKey, Skew: true})
		if err := c.members[0].Verify(c.Context()); !errors.Is(err, groups.ErrStateDiverged) {
			c.Errorf("got %v", err)
		}
	})
}

// The members that return cannot see the release of the third, and a new member never has.
func TestStateStaysExactDuringOutage(t *testing.T) {
	simulate(t, true, func(c *cluster) {
		for i := range voters {
			c.stop(i)
		}
		c.start(0)
		c.start(1)
		c.read(0)
		c.join(voters)
		c.do(opening...)
		c.grow()
		c.expect(opened)
		c.restart(1)
		c.restart(voters)
		c.do(fill)
		c.expect(filled)
	})
}

func TestUndecodablePartKeepsLog(t *testing.T) {
	simulate(t, true, func(c *cluster) {
		c.do(opening...)
		c.grow() // passes the trial
		c.do(command{Key: binaryKey, Fill: 1, Trader: "bad"})
		c.grow()
		if note := c.members[0].Status().Note; !strings.Contains(note, "order).Trader: statetest.trader cannot decode its own output") {
			c.Errorf("the note is %q", note)
		}
		for i := range voters {
			c.restart(i)
			if got := c.read(i); !strings.Contains(got, `99 "bad"`) {
				c.Errorf("member %d has %q", i, got)
			}
		}
	})
}

// No snapshot is due in memory, so the comparison must report the fault while an operator can still repair it.
func TestUndecodablePartIsReportedInMemory(t *testing.T) {
	simulate(t, false, func(c *cluster) {
		c.do(opening...)
		c.grow()
		for _, name := range []string{"bad", "bob"} {
			c.do(command{Key: binaryKey, Fill: 1, Trader: name})
			time.Sleep(time.Minute)
			for _, m := range c.members[:voters] {
				if note := m.Status().Note; strings.Contains(note, "cannot decode its own output") != (name == "bad") {
					c.Errorf("with the trader %s, the note is %q", name, note)
				}
			}
		}
	})
}

// A member that restarts before the repair must wait, and must not serve another state.
func TestRestartInMemoryWaitsForRepair(t *testing.T) {
	simulate(t, false, func(c *cluster) {
		c.do(opening...)
		c.grow()
		c.do(command{Key: binaryKey, Fill: 1, Trader: "bad"})
		c.stop(2)
		c.start(2)
		ctx, cancel := context.WithTimeout(c.Context(), 2*time.Minute)
		defer cancel()
		if err := c.members[2].When().Online(ctx); err == nil {
			c.Error("the member is online without the state")
		}
		c.do(command{Key: binaryKey, Fill: 1, Trader: "bob"})
		if got, want := c.read(2), c.read(0); got != want || !strings.Contains(got, `98 "bob"`) {
			c.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestBackupIsExact(t *testing.T) {
	simulate(t, false, func(c *cluster) {
		c.do(opening...)
		var backup bytes.Buffer
		_, err := c.members[1].Backup(c.Context(), &backup)
		c.check(err)
		open := func(context.Context) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(backup.Bytes())), nil
		}
		g, err := groups.Join(c.net.Node(voters), groups.KeyFrom("another long secret"), newExchange,
			groups.ExpectMembers(1), groups.StartFrom(groups.BackupFrom(open)))
		c.check(err)
		c.members[voters] = g
		_, err = g.Execute(c.Context(), fill)
		c.check(err)
		if got := c.read(voters); got != filled {
			c.Errorf("got %q", got)
		}
	})
}
