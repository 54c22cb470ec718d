package engine

import (
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/testnet"
)

// Close runs the posted functions after the loop has exited. It must skip a function of runInLoop whose caller has
// returned, because that function would race with the caller for its results.
func TestCloseSkipsFunctionsOfReturnedCallers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1).Node(0)
		s, err := node.Attach(node.Of(net), "streams", Start)
		if err != nil {
			t.Fatal(err)
		}
		var inLoop, late, posted bool
		s.runInLoop(func() { inLoop = true })
		if !inLoop {
			t.Error("runInLoop returned before its function had run")
		}
		s.rt.Cancel()
		<-s.rt.LoopDone()
		s.runInLoop(func() { late = true })
		s.post(func() { posted = true })
		if err := net.Close(); err != nil {
			t.Fatal(err)
		}
		if !posted {
			t.Error("Close did not run the posted functions")
		}
		if late {
			t.Error("the function ran after runInLoop had returned")
		}
	})
}
