package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

func TestSlowMemberIsOneWarning(t *testing.T) {
	t.Parallel()
	for cause, g := range map[string]status.Group{
		"slow sync":   {Online: true, Notes: []string{"slow sync"}, NoteCodes: []status.Code{status.CodeMemberLagging}},
		"Apply hangs": {Online: true, Notes: []string{"behind", "Apply hangs"}, NoteCodes: []status.Code{status.CodeMemberLagging, status.CodeStateMachineSlow}},
		"hung disk":   {Reason: "hung disk", Code: status.CodeDiskStalled},
	} {
		groups := status.Merge(nil, []status.Node{
			{ID: id.PeerID{1}, Name: "db1", Groups: []status.Group{{Online: true, Role: "leader"}}},
			{ID: id.PeerID{2}, Name: "db2", Groups: []status.Group{g}},
		}).Groups
		got := slowMembers(groups, diagnose.FindLags(groups))
		if text := fmt.Sprint(got); len(got) != 1 || got[0].State != Warning || !strings.Contains(text, "db2") || !strings.Contains(text, cause) {
			t.Errorf("got %v, want one warning about db2 with %q", got, cause)
		}
	}
}
