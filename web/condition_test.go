package web

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// Every value that has an ETag supports conditional writes.
func TestConditionalWritesOnAllKinds(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		must[*collections.Map[string, string]](t)(collections.NewMap[string, string](program, "m"))
		must[*collections.Cell[string]](t)(collections.NewCell[string](program, "c"))
		must[*collections.Vec[string]](t)(collections.NewVec[string](program, "l"))
		must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](program, "q"))
		c := serve(t, gateway)
		for _, path := range []string{"api/maps/m?key=k", "api/cells/c", "api/queues/q?key=k"} {
			c.want(412, "failed_precondition", "PUT", path, "0", "If-Match", "*")
			c.want(200, `"ok":true`, "PUT", path, "1", "If-None-Match", "*")
			c.want(412, "a value already exists", "PUT", path, "2", "If-None-Match", "*")
		}
		c.want(200, `"ok":true`, "POST", "api/lists/l", "1")
		for _, path := range []string{"api/maps/m?key=k", "api/cells/c", "api/queues/q?key=k", "api/lists/l/0"} {
			res, _ := c.do("GET", path, "")
			tag := res.Header.Get("ETag")
			c.want(200, `"ok":true`, "PUT", path, "2", "If-Match", tag)
			c.want(412, "failed_precondition", "PUT", path, "3", "If-Match", tag)
			c.want(412, "failed_precondition", "DELETE", path, "", "If-Match", tag)
			c.want(400, `"field":"If-None-Match"`, "DELETE", path, "", "If-None-Match", "*")
			c.want(200, `"2"`, "GET", path, "")
		}

		// A conditional delete does not remove the element that has moved into the old position.
		res, _ := c.do("GET", "api/lists/l/0", "")
		tag := res.Header.Get("ETag")
		c.want(200, `"ok":true`, "POST", "api/lists/l/0", "new")
		c.want(412, "failed_precondition", "DELETE", "api/lists/l/0", "", "If-Match", tag)
		c.want(200, `"value":"2","ok":true`, "DELETE", "api/lists/l/1", "", "If-Match", tag)
		c.want(412, "failed_precondition", "DELETE", "api/lists/l/1", "", "If-Match", tag)
		c.want(400, "does not support preconditions", "POST", "api/lists/l", "x", "If-Match", tag)
		c.want(200, `{"elements":["new"]`, "GET", "api/lists/l", "")
	})
}

// If the node lacks the secret of a collection, the error reports that.
func TestMissingSecretIsReported(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		m := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](program, "m", collections.WithSecret("rosebud")))
		if _, err := m.Put(t.Context(), "a", "b"); err != nil {
			t.Fatal(err)
		}
		c := serve(t, gateway)
		c.want(403, `the map \"m\" requires a secret`, "GET", "api/maps/m", "")
		c = serve(t, gateway, Collection("map", "m", collections.WithSecret("rosebud")))
		c.want(200, `"b"`, "GET", "api/maps/m?key=a", "")
	})
}

// A collection whose secret was added later keeps the group ID it had without a secret. The handler still needs the
// secret, even if a program on the same node has it.
func TestSecretAddedLater(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		m := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](program, "m", collections.CreatedWith(), collections.WithSecret("rosebud")))
		if _, err := m.Put(t.Context(), "a", "b"); err != nil {
			t.Fatal(err)
		}
		serve(t, program).want(403, "another secret", "GET", "api/maps/m?key=a", "")
		serve(t, gateway).want(403, "requires a secret", "GET", "api/maps/m?key=a", "")
	})
}

// An unresponsive member leaves enough time to ask another member which credentials a collection requires.
func TestMissingSecretWithUnresponsivePeer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		for i := range 2 {
			must[*collections.Map[string, int]](t)(collections.NewMap[string, int](net.Node(i), "m", collections.WithSecret("rosebud")))
		}
		time.Sleep(5 * time.Second) // Wait for the peer entries to spread.
		gateway := net.Node(2)
		for p := range gateway.Discovery().Catalog().Peers() { // Pause the peer that is queried first.
			for i := range 2 {
				if net.Node(i).ID() == p.ID() {
					net.Pause(i)
					defer net.Resume(i)
				}
			}
			break
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if got := (&server{net: gateway}).requiredCredentials(ctx, mapKind, "m"); got != "a secret" {
			t.Errorf("got %q", got)
		}
	})
}

// During quorum loss, a node that has the secret reports that the collection is offline, not that the secret is
// missing.
func TestSecretDuringQuorumLoss(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		secret := collections.WithSecret("rosebud")
		var maps []*collections.Map[string, string]
		for i := range 2 {
			m := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](net.Node(i), "m", secret))
			if _, err := m.Put(t.Context(), "a", "b"); err != nil {
				t.Fatal(err)
			}
			maps = append(maps, m)
		}
		// A new member can write before it votes, and the loss of a learner leaves the quorum intact.
		net.WaitFor("both members vote", func() bool { return maps[0].Status().Group.Voters == 2 && maps[1].Status().Group.Voters == 2 })
		net.Kill(1)
		serve(t, net.Node(2), Collection("map", "m", secret)).want(503, "unavailable", "GET", "api/maps/m?strong&timeout=5s", "")
		serve(t, net.Node(2)).want(403, "requires a secret", "GET", "api/maps/m", "")
	})
}
