package core

import (
	"testing"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
)

// effectFunc is an auditor that knows only the effects of commands.
type effectFunc struct {
	Auditor
	effect func(index uint64) grouphistory.Effect
}

func (f effectFunc) Effects() grouphistory.EffectRecorder    { return f }
func (f effectFunc) Effect(index uint64) grouphistory.Effect { return f.effect(index) }

// everyFourth returns an auditor whose commands are successful writes, except for those with an index of remainder modulo 4.
func everyFourth(effect grouphistory.Effect, remainder uint64) effectFunc {
	return effectFunc{effect: func(index uint64) grouphistory.Effect {
		if index%4 == remainder {
			return effect
		}
		return grouphistory.EffectWrite
	}}
}

// An audit within its limits gives the exact number of dropped writes. Past a limit, every write of the loser counts.
func TestAuditLimits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		sessions, commandsEach uint64
		want                   wire.Bound
	}{
		"at both limits":    {wire.MaxAuditedSessions, wire.MaxAuditedCommands / wire.MaxAuditedSessions, wire.Exact},
		"too many sessions": {wire.MaxAuditedSessions + 1, 1, wire.AtMost},
		"too many commands": {1, wire.MaxAuditedCommands + 1, wire.AtMost},
	} {
		t.Run(name, func(t *testing.T) {
			peer, into := id.PeerID{2}, wire.HistoryID{9}
			loser, winner := everyFourth(grouphistory.EffectNoWrite, 0), everyFourth(grouphistory.EffectFailed, 1)
			r, total := newBareReplica(peer), c.sessions*c.commandsEach
			r.SetAuditor(loser)
			mg := r.merger
			mg.peers[peer].condition, mg.peers[peer].hello = wire.CountsDrops, &wire.Hello{HistoryID: into}
			mg.mergeState, mg.userIndex = genesis.MergeState{Phase: genesis.Frozen, Attempt: 1, Into: into}, total
			var calls []loggedCall
			for i := range c.sessions {
				call := wire.ReproposedCall{Session: i + 1, Number: 1, Count: uint32(c.commandsEach)}
				calls = append(calls, loggedCall{call, 1 + i*c.commandsEach})
			}
			mg.tracker.prepare(1, calls)
			mg.tracker.outgoing.unaudited = calls

			transmit := func(m wire.Message) wire.Message {
				received, err := wire.Decode(wire.Append(nil, m))
				if err != nil {
					t.Fatalf("the peer rejects the %T: %v", m, err)
				}
				return received
			}
			act := genesis.Action{Target: into, Attempt: 1}
			if mg.sendAudit(peer, act) {
				transmit(mg.out.Send[0].Message)
				mg.onAudited(transmit(&wire.Audited{Of: into, Attempt: 1, Failed: failedCommands(calls, 0, winner)}).(*wire.Audited))
			}
			if mg.sendAudit(peer, act) {
				t.Error("the loser repeats the audit instead of finalizing the merge")
			}
			want := wire.Drops{Writes: (total + 3) / 4, Bound: c.want}
			if c.want == wire.AtMost {
				want.Writes = total - total/4
			}
			expect(t, "dropped writes", mg.countDrops(wire.Gone{Into: into}, &mg.tracker.outgoing), want)
		})
	}
}
