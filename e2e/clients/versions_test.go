package clients

import (
	"os/exec"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// Python updates an entry while Go releases add and remove fields, through servers that opened the map before and after them.
func TestPythonUpdateBesideGo(t *testing.T) {
	type first struct {
		Logins int
		Fax    string
	}
	type second struct {
		Logins    int
		Fax, Mail string
	}
	type third struct {
		Logins int
		Mail   string
	}
	const script = `import mosaik, sys
mosaik.connect(sys.argv[1]).map("users").update("ann", lambda v: {**v, "Logins": v["Logins"] + 1})`
	t.Parallel()
	program := tier.Tool(t, python.program)
	nodes := testnet.Loopback(t, 3)
	nodes.DiscoverAll(t.Context())
	early, late := serve(t, web.Handler(nodes.Node(1))), serve(t, web.Handler(nodes.Node(2)))
	login := func(url string) {
		t.Helper()
		proctest.MustRun(t, exec.Command(program, "-c", script, url))
	}

	v1 := must[*collections.Map[string, first]](t)(collections.NewMap[string, first](nodes.Node(0), "users"))
	_, err := v1.Put(t.Context(), "ann", first{0, "555"})
	check(t, err)
	login(early)

	v2 := must[*collections.Map[string, second]](t)(collections.NewMap[string, second](nodes.Node(0), "users"))
	_, err = v2.Update(t.Context(), "ann", func(v second, _ bool) (second, bool) { v.Mail = "old"; return v, true })
	check(t, err)
	login(early)

	v3 := must[*collections.Map[string, third]](t)(collections.NewMap[string, third](nodes.Node(0), "users"))
	_, err = v3.Update(t.Context(), "ann", func(v third, _ bool) (third, bool) { v.Mail += ", new"; return v, true })
	check(t, err)
	login(early)
	login(late) // A server opens the map at its first request.

	check(t, v2.Strong(t.Context()))
	want := second{4, "555", "old, new"}
	if got, _ := v2.Get("ann"); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	nodes.Node(1).Close() // Close the servers' nodes first, or the program would wait for them when it leaves the map.
	nodes.Node(2).Close()
}
