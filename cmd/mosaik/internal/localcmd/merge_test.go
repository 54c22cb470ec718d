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
	if h, err := findConflict(all, "bb"); err != nil || h.node != all[2].node {
		t.Errorf("got node %v: %v", h.node, err)
	}
	if _, err := findConflict(all, "aa"); err == nil || !strings.Contains(err.Error(), "only with bb of stock") {
		t.Errorf("the member's own history: got %v", err)
	}
	if _, err := findConflict(all[:2], "bb"); err == nil || !strings.Contains(err.Error(), "no node") {
		t.Errorf("no conflict: got %v", err)
	}
}
