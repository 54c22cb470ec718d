package web

import (
	"strings"
	"testing"
	"time"
)

func TestEphemeralEntry(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		c.want(outsider, 409, "is lost", "POST maps/c/leases/unknown/extend", "") // The map has no types yet.
		first := "POST maps/c/leases/" + c.once(200, `"lease_ms":5000`, "POST maps/c/ephemeral?key=a/1&lease=5s", `"first"`).id()
		if r := c.want(0, 409, "already has the key", "POST maps/c/ephemeral?key=a/1&wait=4s", `"second"`); r.took < 4*time.Second {
			c.t.Errorf("the request waited for only %v", r.took)
		}
		c.want(1, 200, `"lease_ms":10000`, first+"/extend?lease=10s", "")
		c.want(2, 200, `"first"`, "GET maps/c?key=a/1", "")

		r := c.want(outsider, 200, "", "POST maps/c/ephemeral?key=a/1&wait=1m", `"second"`)
		if (r.took - 10*time.Second - lockGrace).Abs() > time.Second {
			c.t.Errorf("the key became free after %v", r.took)
		}
		c.want(0, 409, "is lost", first+"/extend", "")
		c.once(409, "is lost", first+"/release", "")
		c.want(0, 200, `"second"`, "GET maps/c?key=a/1", "")
		c.once(200, `"ok":true`, "POST maps/c/leases/"+r.id()+"/release", "")
		c.want(0, 404, "", "GET maps/c?key=a/1", "")

		c.want(0, 400, "", "POST maps/c/ephemeral?key=k", "{")
		c.want(0, 400, "step", "POST maps/c/ephemeral?key=k&step=s", "1")
		c.want(0, 413, "4096", "POST maps/c/ephemeral?key="+strings.Repeat("k", 4097), `"v"`)
	})
}

// The key of a deleted entry stays reserved until its owner has released the lease.
func TestDeletedEphemeralEntry(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		lease := "POST maps/c/leases/" + c.want(outsider, 200, "", "POST maps/c/ephemeral?key=k", "1").id()
		c.want(0, 200, "", "DELETE maps/c?key=k", "")
		c.want(outsider, 409, "is lost", lease+"/extend", "")
		c.want(outsider, 504, `"effect":"none"`, "POST maps/c/ephemeral?key=k&timeout=2s", "2")
		c.once(409, "is lost", lease+"/release", "")
		c.want(1, 200, "", "POST maps/c/ephemeral?key=k&timeout=2s", "2")
	})
}

func TestEphemeralEntryAfterFailover(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		const put = "POST maps/c/ephemeral?key=k"
		first := c.want(0, 200, "", put, "1", keyed("first")...)
		c.want(0, 409, "already has", put, "2", keyed("second")...)
		c.Kill(0)
		time.Sleep(25 * time.Second)
		c.want(outsider, 200, first.body, put, "1", keyed("first")...) // This restarts the lease.
		c.want(outsider, 422, "", put, "3", keyed("first")...)
		time.Sleep(25 * time.Second)
		c.want(1, 200, "", "POST maps/c/leases/"+first.id()+"/release", "")
		c.want(2, 409, "use a new key", put, "1", keyed("first")...)
		c.want(2, 200, "", put, "2", keyed("second")...)
	})
}

func TestUpdateEphemeralEntry(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		c.want(outsider, 409, "is lost", "POST maps/c/leases/unknown/update", "1")
		lease := "POST maps/c/leases/" + c.want(outsider, 200, "", "POST maps/c/ephemeral?key=k", "1").id()
		c.want(0, 200, `"ok":true`, lease+"/update", "2", keyed("first")...)
		c.once(200, `"ok":true`, lease+"/update", "3")
		c.want(outsider, 200, `"ok":true`, lease+"/update", "2", keyed("first")...) // A late repetition changes nothing.
		c.want(1, 422, "", lease+"/update", "4", keyed("first")...)
		c.want(1, 400, "", lease+"/update", "{")
		c.want(1, 400, "step", lease+"/update?step=s", "4")
		c.want(2, 200, "3", "GET maps/c?key=k", "")
		c.once(200, `"ok":true`, lease+"/release", "")
		c.once(409, "is lost", lease+"/update", "4")
		c.want(0, 404, "", "GET maps/c?key=k", "")
	})
}
