package localcmd

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/status"
)

func TestFindConflict(t *testing.T) {
	t.Parallel()
	all := []localMember{
		{mosaik.PeerID{1}, status.Group{Name: "stock", Conflicts: []string{"aa", "bb"}}}, // has joined neither
		{mosaik.PeerID{2}, status.Group{Name: "prices", History: "cc"}},
		{mosaik.PeerID{3}, status.Group{Name: "stock", History: "aa", Conflicts: []string{"bb"}}},
	}
	for _, c := range []struct{ history, keep string }{{"bb", ""}, {"bb", "aa"}, {"bb", "bb"}, {"aa", "bb"}, {"aa", "aa"}} {
		if h, other, err := findConflict(all, c.history, c.keep); err != nil || h.node != all[2].node || other != "bb" {
			t.Errorf("%+v: got node %v and history %q: %v", c, h.node, other, err)
		}
	}
	for _, c := range []struct {
		members             []localMember
		history, keep, want string
	}{
		{all, "aa", "", "only with bb of stock"},
		{all, "bb", "cc", "is neither aa nor bb"},
		{all[:2], "bb", "", "no node"},
	} {
		if _, _, err := findConflict(c.members, c.history, c.keep); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("history %s, keep %q: got %v, want %q", c.history, c.keep, err, c.want)
		}
	}
}
