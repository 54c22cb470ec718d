package doctor

import (
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/status"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The remedy depends on the code of the rejection, not on words in the host name.
func TestRemedyFollowsRejectionCode(t *testing.T) {
	t.Parallel()
	for code, want := range map[link.Code]string{
		link.CodeBadProof: "MOSAIK_SECRET", link.CodeDifferentNetwork: "match exactly", link.CodeIncompatibleVersion: "stop all nodes",
		link.CodeBanned: "Check the logs",
	} {
		c := discovery.ContactStatus{Address: "secret.version.example", Err: &link.CloseError{Code: code, Remote: true}}
		if got := remedy(c.ProblemCode()); !strings.Contains(got, want) {
			t.Errorf("%v: %q, want %q", code, got, want)
		}
	}
}

func TestRelayAdviceIsRemedy(t *testing.T) {
	t.Parallel()
	const found, advice = "others reach this node through hub. Its traffic with b is relayed", "For a direct path, allow outbound UDP"
	for reach, want := range map[string]string{found: "", found + ". " + advice: advice + "."} {
		if got := reachResult("a", reach); got != (Result{OK, "node a", found, want}) {
			t.Errorf("%q: %+v", reach, got)
		}
	}
}

func TestGroupsShareRemedy(t *testing.T) {
	t.Parallel()
	results := new(checker).checkGroups([]status.Group{
		{Name: "a", Code: status.CodeMergeBlocked},
		{Name: "b", Online: true, Notes: []string{"dropped 151 writes"}, NoteCodes: []status.Code{status.CodeWritesDropped}},
		{Name: "c", Code: status.CodeMergeBlocked},
	})
	var out strings.Builder
	if err := write(Config{Out: &out}, results); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]int{"it is offline": 2, "Start the missing members": 1, "dropped 151 writes": 1} {
		if got := strings.Count(out.String(), text); got != want {
			t.Errorf("%q appears %d times, want %d:\n%s", text, got, want, &out)
		}
	}
}

func TestOnlineGroupInConflict(t *testing.T) {
	t.Parallel()
	g := status.Group{Name: "a", Online: true, Notes: []string{"history conflict"}, NoteCodes: []status.Code{status.CodeHistoryConflict}}
	if results := new(checker).checkGroups([]status.Group{g}); len(results) != 1 || results[0].State != Warning {
		t.Errorf("the results are %+v, want one warning", results)
	}
}
