package catalog

import (
	"slices"
	"testing"

	"go.uber.org/goleak"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	network = id.Of("catalog test")
	self    = peer(0)
)

// Times used in the tests, in milliseconds.
const (
	t0    = int64(1_000_000)
	purge = int64(300_000)
)

func peer(n byte) id.PeerID { return id.PeerID{n} }

func newCore(change ...func(*Config)) *Core {
	cfg := Config{
		Self: self, Network: network, PurgeAfter: purge, MaxPeers: 100, Burst: 1 << 30, Refill: 1000,
	}
	for _, fn := range change {
		fn(&cfg)
	}
	c := New(cfg)
	c.SetLocal(&Record{Entry: entry(self, t0, t0).Entry, Signed: entry(self, t0, t0)})
	return c
}

// entry returns an entry without a valid signature. The core does not check signatures.
func entry(p id.PeerID, start, update int64, tags ...string) *wire.Signed {
	e := &wire.Entry{Network: network, Peer: p, Start: start, Update: update}
	for _, t := range tags {
		e.Tags = append(e.Tags, wire.Named{ID: id.Of(t), Name: t})
	}
	e.Sort()
	return &wire.Signed{Entry: e, Body: e.Append(nil)}
}

func entryUpdate(p id.PeerID, start, update int64, tags ...string) wire.Update {
	return wire.Update{Entry: entry(p, start, update, tags...)}
}

func heartbeatUpdate(p id.PeerID, start, content, at int64) wire.Update {
	return wire.Update{Heartbeat: &wire.Heartbeat{Peer: p, Start: start, Version: content, At: at}}
}

func departureUpdate(p id.PeerID, start, at int64) wire.Update {
	return wire.Update{Departure: &wire.Departure{Peer: p, Start: start, At: at}}
}

// aged returns u with the given age.
func aged(u wire.Update, age int64) wire.Update {
	u.Age = age
	return u
}

// step is an update, the time at which it is applied, and the expected verdict.
type step struct {
	u    wire.Update
	at   int64
	want Verdict
}

func run(t *testing.T, c *Core, steps ...step) {
	t.Helper()
	for i, s := range steps {
		seen := c.Classify(s.u)
		got := c.Apply(s.u, s.at)
		if got.Verdict != s.want {
			t.Fatalf("step %d: %v, want %v", i, got.Verdict, s.want)
		}
		if seen != got.Verdict && got.Verdict != Held {
			t.Errorf("step %d: classified as %v, applied as %v", i, seen, got.Verdict)
		}
		p := s.u.Peer()
		if out := got; out.Verdict.Changed() && out.Verdict != Departed && (out.After == nil || c.Get(p) != out.After) {
			t.Errorf("step %d: the record is %+v, but the outcome has %+v", i, c.Get(p), out.After)
		}
	}
}

// defects: 53
func TestVerdicts(t *testing.T) {
	t.Parallel()
	p, q := peer(1), peer(2)
	foreign := entryUpdate(p, t0, t0)
	foreign.Entry.Entry.Network = id.Of("another")
	both := entryUpdate(p, t0, t0+5000, "x")
	both.Heartbeat = heartbeatUpdate(p, t0, t0+5000, t0+9000).Heartbeat
	for name, steps := range map[string][]step{
		"new, again, newer, older": {
			{entryUpdate(p, t0, t0), t0, Added}, {entryUpdate(p, t0, t0), t0, Known},
			{entryUpdate(p, t0, t0+1), t0 + 1, Updated}, {entryUpdate(p, t0, t0), t0 + 1, Known},
		},
		"a newer incarnation wins over a newer change": {
			{entryUpdate(p, t0, t0+500), t0 + 500, Added}, {entryUpdate(p, t0+1, t0+1), t0 + 500, Updated}, {entryUpdate(p, t0, t0+600), t0 + 700, Known},
		},
		"two contents of one version: the larger encoding wins": {
			{entryUpdate(p, t0, t0, "a"), t0, Added}, {entryUpdate(p, t0, t0, "a", "b"), t0, Updated}, {entryUpdate(p, t0, t0, "a"), t0, Known},
		},
		"heartbeats": {
			{heartbeatUpdate(p, t0, t0, t0+1000), t0, Missing}, {entryUpdate(p, t0, t0), t0, Added},
			{heartbeatUpdate(p, t0, t0, t0+1000), t0, Refreshed}, {heartbeatUpdate(p, t0, t0, t0+1000), t0, Known},
			{heartbeatUpdate(p, t0, t0, t0+1000+MinHeartbeatGap-1), t0, Known}, {heartbeatUpdate(p, t0, t0, t0+1000+MinHeartbeatGap), t0, Refreshed},
			{heartbeatUpdate(p, t0, t0+1, t0+5000), t0, Missing}, {heartbeatUpdate(p, t0+1, t0+1, t0+5000), t0, Missing},
			{heartbeatUpdate(p, t0-1, t0-1, t0+5000), t0, Known},
		},
		"an entry with a heartbeat": {
			{both, t0, Added}, {entryUpdate(p, t0, t0+5000, "x"), t0, Known}, {heartbeatUpdate(p, t0, t0, t0+9000), t0, Known},
		},
		"the same entry with a newer heartbeat": {
			{entryUpdate(p, t0, t0+5000, "x"), t0, Added}, {both, t0, Refreshed}, {both, t0, Known},
		},
		"departure of a known peer": {
			{entryUpdate(p, t0, t0), t0, Added}, {departureUpdate(p, t0, t0+1), t0, Departed}, {departureUpdate(p, t0, t0+1), t0, Known},
			{entryUpdate(p, t0, t0+9), t0, Gone}, {heartbeatUpdate(p, t0, t0, t0+9), t0, Gone}, {departureUpdate(p, t0-1, t0+9), t0, Known},
		},
		"departure of an unknown peer": {{departureUpdate(p, t0, t0), t0, Departed}, {entryUpdate(p, t0, t0), t0, Gone}},
		"a peer returns with a new incarnation": {
			{departureUpdate(p, t0, t0), t0, Departed}, {entryUpdate(p, t0+1, t0+1), t0, Added}, {departureUpdate(p, t0, t0+9), t0, Known},
			{departureUpdate(p, t0+1, t0+9), t0, Departed},
		},
		"departure of an unknown incarnation": {
			{entryUpdate(p, t0, t0), t0, Added}, {departureUpdate(p, t0+7, t0+8), t0, Departed}, {entryUpdate(p, t0+7, t0+7), t0, Gone},
		},
		"departures of others change nothing": {{entryUpdate(p, t0, t0), t0, Added}, {departureUpdate(q, t0, t0), t0, Departed}, {entryUpdate(p, t0, t0), t0, Known}},
		"clocks that are far ahead or behind": {
			{entryUpdate(p, 1<<45, 1<<45), t0, Added}, {heartbeatUpdate(p, 1<<45, 1<<45, 1<<45+MinHeartbeatGap), t0 + 300, Refreshed},
			{entryUpdate(q, 1, 1), 1 << 40, Added}, {heartbeatUpdate(q, 1, 1, 1+MinHeartbeatGap), 1<<40 + 300, Refreshed}, {departureUpdate(q, 1, 900), 1<<40 + 400, Departed},
		},
		"outdated updates": {
			{aged(entryUpdate(p, t0, t0), purge+1), t0, Outdated}, {aged(entryUpdate(p, t0, t0), purge), t0, Added},
			{aged(heartbeatUpdate(p, t0, t0, t0+1000), purge+1), t0, Outdated}, {aged(departureUpdate(p, t0, t0), purge+1), t0, Outdated},
		},
		"another network": {{foreign, t0, Foreign}},
		"stale updates about this node": {
			{entryUpdate(self, t0, t0), t0, Known}, {entryUpdate(self, t0-5, t0-1), t0, Known}, {departureUpdate(self, t0-1, t0), t0, Known},
			{heartbeatUpdate(self, t0, t0, t0), t0, Known}, {heartbeatUpdate(self, t0-1, t0-1, t0+9), t0, Known},
		},
		"another node with this node's identity": {
			{entryUpdate(self, t0+1, t0+1), t0, Conflict}, {entryUpdate(self, t0, t0+1), t0, Conflict}, {departureUpdate(self, t0, t0+1), t0, Conflict},
			{heartbeatUpdate(self, t0, t0, t0+1), t0, Conflict}, {heartbeatUpdate(self, t0+1, t0+1, t0+1), t0, Conflict},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCore()
			own := c.Local()
			run(t, c, steps...)
			if c.Local() != own {
				t.Error("the local entry was replaced")
			}
		})
	}
}

// Every verdict has a name, which labels a metric.
func TestVerdictNames(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for v := Added; v <= Conflict; v++ {
		name := v.String()
		if name == "" || name == "unknown" || seen[name] {
			t.Errorf("verdict %d is called %q", v, name)
		}
		seen[name] = true
		if v.Changed() && v.Rejected() {
			t.Errorf("%v is both a change and a rejection", v)
		}
	}
	if got := Verdict(0).String(); got != "unknown" {
		t.Errorf("the zero verdict is called %q", got)
	}
}

func TestForwardContainsOnlyChanges(t *testing.T) {
	t.Parallel()
	c := newCore()
	p := peer(1)
	u := entryUpdate(p, t0, t0)
	u.Heartbeat = heartbeatUpdate(p, t0, t0, t0+5000).Heartbeat
	if out := c.Apply(u, t0); out.Forward.Entry != u.Entry || out.Forward.Heartbeat != u.Heartbeat {
		t.Errorf("new peer: forwarded %+v, want the entry and the heartbeat", out.Forward)
	}
	b := heartbeatUpdate(p, t0, t0, t0+9000)
	if out := c.Apply(b, t0); out.Forward.Entry != nil || out.Forward.Heartbeat != b.Heartbeat {
		t.Errorf("heartbeat: forwarded %+v, want only the heartbeat", out.Forward)
	}
	n := entryUpdate(p, t0, t0+1)
	if out := c.Apply(n, t0); out.Forward.Entry != n.Entry || out.Forward.Heartbeat != b.Heartbeat {
		t.Errorf("new entry: forwarded %+v, want the entry and the previous heartbeat", out.Forward)
	}
	n = entryUpdate(p, t0+10, t0+10)
	if out := c.Apply(n, t0); out.Forward.Heartbeat != nil {
		t.Errorf("new incarnation: forwarded the old incarnation's heartbeat")
	}
}

func TestBounds(t *testing.T) {
	t.Parallel()
	few := func(c *Config) { c.MaxPeers = 3 }
	t.Run("peers", func(t *testing.T) {
		c := newCore(few)
		run(t, c,
			step{entryUpdate(peer(1), t0, t0), t0, Added}, step{entryUpdate(peer(2), t0, t0), t0, Added}, step{entryUpdate(peer(3), t0, t0), t0, Added},
			step{entryUpdate(peer(4), t0, t0), t0, Full}, step{entryUpdate(peer(3), t0, t0+1), t0, Updated},
			step{departureUpdate(peer(3), t0, t0+1), t0, Departed}, step{entryUpdate(peer(4), t0, t0), t0, Added})
	})
	t.Run("departures of unknown peers", func(t *testing.T) {
		c := newCore(few)
		run(t, c,
			step{departureUpdate(peer(1), t0, t0), t0, Departed}, step{departureUpdate(peer(2), t0, t0), t0, Departed}, step{departureUpdate(peer(3), t0, t0), t0, Departed},
			step{departureUpdate(peer(4), t0, t0), t0, Full}, step{entryUpdate(peer(4), t0, t0), t0, Added}, step{departureUpdate(peer(4), t0, t0), t0, Departed})
	})
	// Identities are free, so an unbounded sequence of peers that join and leave must not exhaust memory.
	t.Run("churn", func(t *testing.T) {
		c := newCore(few)
		full := 0
		for n := range byte(200) {
			p := peer(n + 1)
			if c.Apply(entryUpdate(p, t0, t0), t0).Verdict == Full {
				full++
			}
			c.Apply(departureUpdate(p, t0, t0), t0)
		}
		if got := len(c.peers); got > 6 || full == 0 {
			t.Errorf("%d peers are tracked, %d were rejected", got, full)
		}
	})
}

func TestExpire(t *testing.T) {
	t.Parallel()
	c := newCore()
	var forgotten []id.PeerID
	dropped := func(now int64) (out []id.PeerID) {
		gone, none := c.Expire(now)
		for _, x := range gone {
			out = append(out, x.Entry.Peer)
		}
		forgotten = append(forgotten, none...)
		return out
	}
	run(t, c,
		step{entryUpdate(peer(1), t0, t0), t0, Added},
		step{entryUpdate(peer(2), t0, t0), t0, Added},
		step{heartbeatUpdate(peer(2), t0, t0, t0+10_000), t0 + 10_000, Refreshed},
		step{aged(departureUpdate(peer(3), t0, t0+2000), 8000), t0 + 10_000, Departed})
	if c.NextDeadline() > t0+purge+1 {
		t.Errorf("next deadline is %d, but the first record expires after %d", c.NextDeadline(), t0+purge)
	}
	if got := dropped(t0 + purge); got != nil {
		t.Errorf("%v expired too early", got)
	}
	if got := dropped(t0 + purge + 1); !slices.Equal(got, []id.PeerID{peer(1)}) {
		t.Errorf("%v expired, want peer 1", got)
	}
	if got := dropped(t0 + 1000 + purge + 1); got != nil {
		t.Errorf("%v expired too early", got)
	}
	if c.NumTombstones() != 1 {
		t.Error("the tombstone expired too early")
	}
	if got := dropped(t0 + 2000 + purge + 1); got != nil || c.NumTombstones() != 0 {
		t.Errorf("%v expired, %d tombstones are left", got, c.NumTombstones())
	}
	if got := dropped(t0 + 10_000 + purge + 1); !slices.Equal(got, []id.PeerID{peer(2)}) {
		t.Errorf("%v expired, want peer 2", got)
	}
	if len(c.peers) != 0 || c.NextDeadline() != never {
		t.Errorf("%d peers are left, next deadline is %d", len(c.peers), c.NextDeadline())
	}
	slices.SortFunc(forgotten, id.PeerID.Compare)
	if want := []id.PeerID{peer(1), peer(2), peer(3)}; !slices.Equal(forgotten, want) {
		t.Errorf("%v were forgotten, want %v", forgotten, want)
	}
	run(t, c, step{entryUpdate(peer(1), t0+purge, t0+purge), t0 + purge + 2, Added})
}

// A tombstone is kept for as long as an update that it must block could be accepted.
//
// defects: 55
func TestTombstoneOutlivesStaleUpdates(t *testing.T) {
	t.Parallel()
	c := newCore()
	p := peer(1)
	last := heartbeatUpdate(p, t0, t0, t0+5000)
	run(t, c, step{entryUpdate(p, t0, t0), t0, Added}, step{last, t0 + 5000, Refreshed}, step{departureUpdate(p, t0, t0+5000), t0 + 5000, Departed})
	for now := t0 + 5000; now < t0+2*purge; now += 1000 {
		c.Expire(now)
		both := aged(entryUpdate(p, t0, t0), now-t0-5000)
		both.Heartbeat = last.Heartbeat
		if v := c.Apply(both, now).Verdict; v != Gone && v != Outdated {
			t.Fatalf("%v ms after the departure the peer was %v", now-t0, v)
		}
	}
}

func TestEachSkipsOutdated(t *testing.T) {
	t.Parallel()
	c := newCore()
	run(t, c, step{entryUpdate(peer(1), t0, t0), t0, Added}, step{departureUpdate(peer(2), t0, t0+5000), t0 + 5000, Departed})
	yielded := func(now int64) (out []id.PeerID) {
		c.Each(now, func(u wire.Update) { out = append(out, u.Peer()) })
		slices.SortFunc(out, id.PeerID.Compare)
		return out
	}
	if got := yielded(t0); !slices.Equal(got, []id.PeerID{self, peer(1), peer(2)}) {
		t.Errorf("Each yielded %v", got)
	}
	if got := yielded(t0 + purge + 1); !slices.Equal(got, []id.PeerID{self, peer(2)}) {
		t.Errorf("Each yielded %v, but peer 1 is too old", got)
	}
	for _, p := range yielded(t0) {
		if u, ok := c.Lookup(p, t0); !ok || u.Peer() != p {
			t.Errorf("lookup of %v: %+v, %v", p, u, ok)
		}
	}
}

// An update keeps aging on every hop, so a chain of nodes cannot keep a dead peer alive.
func TestUpdatesAgeAcrossHops(t *testing.T) {
	t.Parallel()
	p, now := peer(1), t0
	u := entryUpdate(p, t0, t0)
	for hop := 0; ; hop++ {
		c := newCore()
		if v := c.Apply(u, now).Verdict; v != Added {
			if v != Outdated || now <= t0+purge || now > t0+purge+100_000 {
				t.Errorf("after %d hops and %d ms the verdict was %v", hop, now-t0, v)
			}
			return
		}
		now += 100_000
		var ok bool
		u, ok = c.Lookup(p, now)
		if !ok || u.Age != now-t0 {
			t.Fatalf("after %d ms its age is %d, %v", now-t0, u.Age, ok)
		}
	}
}

// A slice that was returned to a reader is never modified.
func TestSnapshotsDoNotChange(t *testing.T) {
	t.Parallel()
	c := newCore()
	run(t, c, step{entryUpdate(peer(5), t0, t0), t0, Added}, step{entryUpdate(peer(7), t0, t0), t0, Added})
	before := c.Records()
	kept := slices.Clone(before)
	run(t, c, step{entryUpdate(peer(6), t0, t0), t0, Added}, step{entryUpdate(peer(5), t0, t0+1), t0, Updated}, step{departureUpdate(peer(7), t0, t0), t0, Departed})
	if !slices.Equal(before, kept) {
		t.Error("the list changed under its reader")
	}
	if now := c.Records(); len(now) != 2 || now[0].Entry.Peer != peer(5) || now[1].Entry.Peer != peer(6) {
		t.Errorf("got %d records, want peers 5 and 6", len(now))
	}
}

func TestEntryChangesAreRateLimited(t *testing.T) {
	t.Parallel()
	c := newCore(func(c *Config) { c.Burst, c.Refill = 3, 1000 })
	p := peer(1)
	run(t, c,
		step{entryUpdate(p, t0, t0), t0, Added}, step{entryUpdate(p, t0, t0+1), t0, Updated}, step{entryUpdate(p, t0, t0+2), t0, Updated},
		step{entryUpdate(p, t0, t0+3), t0, Held}, step{entryUpdate(p, t0, t0+5), t0, Held}, step{entryUpdate(p, t0, t0+4), t0, Held},
		step{heartbeatUpdate(p, t0, t0+2, t0+900), t0, Refreshed}, // heartbeats are not rate limited
		step{entryUpdate(peer(2), t0, t0), t0, Added})             // other peers are not affected
	if due := c.NextDeadline(); due <= t0 || due > t0+1002 {
		t.Errorf("due again at %d, want within a second of %d", due, t0)
	}
	if out := c.Release(t0 + 900); out != nil {
		t.Errorf("released too early: %+v", out)
	}
	out := c.Release(t0 + 1002)
	if len(out) != 1 || out[0].Verdict != Updated || out[0].After.Entry.Update != t0+5 {
		t.Errorf("released %+v, want only the latest version", out)
	}
	run(t, c, step{departureUpdate(p, t0, t0+1100), t0 + 1100, Departed}) // departures are never held
	if out := c.Release(t0 + 60_000); out != nil {
		t.Errorf("released %+v although nothing is held", out)
	}
}

func TestHeldUpdatesAreBounded(t *testing.T) {
	t.Parallel()
	c := newCore(func(c *Config) { c.Burst, c.MaxPeers = 1, 1<<20 })
	for n := range maxHeld + 100 {
		p := id.PeerID{byte(n), byte(n >> 8), 1}
		c.Apply(entryUpdate(p, t0, t0), t0)
		c.Apply(entryUpdate(p, t0, t0+1), t0)
	}
	if len(c.held) != maxHeld {
		t.Errorf("%d updates are held, want %d", len(c.held), maxHeld)
	}
}
