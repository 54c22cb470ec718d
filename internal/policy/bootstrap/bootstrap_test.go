package bootstrap

import "testing"

func TestJudge(t *testing.T) {
	pool, hosts := Obstacle{Kind: SilentPool, Hosts: 3}, Obstacle{Kind: SilentHosts, Hosts: 3, Recent: true}
	single := func(e *Evidence) { e.Connected, e.Expected, e.Quorum = 1, 1, 1 }
	for name, c := range map[string]struct {
		obstacle Obstacle
		change   func(*Evidence)
		isNew    bool
		wait     Wait
	}{
		"silent seed":               {Obstacle{}, nil, true, NoWait},
		"silent seed, one member":   {Obstacle{}, single, true, WaitObstacles},
		"silent seed, roll call":    {Obstacle{}, func(e *Evidence) { e.RollCall = true }, true, WaitObstacles},
		"silent member, roll call":  {Obstacle{Kind: SilentMember}, func(e *Evidence) { e.RollCall = true }, false, WaitObstacles},
		"no list":                   {Obstacle{Kind: NoList}, nil, true, WaitObstacles},
		"no list, restored":         {Obstacle{Kind: NoList}, func(e *Evidence) { single(e); e.Restored = true }, true, WaitObstacles},
		"silent member":             {Obstacle{Kind: SilentMember}, nil, false, NoWait},
		"silent member, restored":   {Obstacle{Kind: SilentMember}, func(e *Evidence) { single(e); e.Restored = true }, false, NoWait},
		"rejected":                  {Obstacle{Kind: RejectedPeer}, nil, false, WaitObstacles},
		"rejected, alone":           {Obstacle{Kind: RejectedTicket}, func(e *Evidence) { e.Alone = true }, false, NoWait},
		"namesake, alone":           {Obstacle{Kind: Namesake}, func(e *Evidence) { e.Alone = true }, false, WaitObstacles},
		"discovery":                 {Obstacle{Kind: Discovery}, nil, false, WaitObstacles},
		"pool":                      {pool, nil, true, WaitObstacles},
		"small pool":                {Obstacle{Kind: SilentPool, Hosts: 1}, nil, true, NoWait},
		"pool, all connected":       {pool, func(e *Evidence) { e.Connected = 3 }, true, NoWait},
		"pool, in memory":           {pool, func(e *Evidence) { e.Durable = false }, true, NoWait},
		"pool, just created":        {pool, func(e *Evidence) { e.Created = true }, true, NoWait},
		"known, just created":       {pool, func(e *Evidence) { e.Known, e.Created = true, true }, false, WaitHistory},
		"hosts":                     {hosts, nil, true, WaitObstacles},
		"hosts, all connected":      {hosts, func(e *Evidence) { e.Connected = 3 }, true, NoWait},
		"known history":             {pool, func(e *Evidence) { e.Known = true }, false, WaitHistory},
		"known history, overridden": {pool, func(e *Evidence) { e.Known, e.Overridden = true, true }, false, NoWait},
		"removed":                   {pool, func(e *Evidence) { e.Removed, e.Overridden = true, true }, false, WaitAdmission},
	} {
		e := Evidence{Obstacles: []Obstacle{c.obstacle}, Durable: true, Connected: 2, Expected: 3, Quorum: 2}
		if c.change != nil {
			c.change(&e)
		}
		if v := Judge(e); v.New != c.isNew || v.Wait != c.wait {
			t.Errorf("%s: got %+v, want New = %v and Wait = %v", name, v, c.isNew, c.wait)
		}
	}
}
