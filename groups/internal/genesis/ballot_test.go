package genesis

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// runBallots simulates members that start ballots at random on a network that drops, duplicates and delays messages.
// Members restart without their state until the given total of incarnations is reached. It returns the bootstrapped
// histories.
func runBallots(seed uint64, expect, incarnations, quorum int) map[ID]bool {
	rng := rand.New(rand.NewPCG(seed, 2))
	type voter struct {
		peer        id.PeerID
		self        wire.Member
		ballot      Ballot
		campaign    *Campaign
		incarnation uint64
	}
	started := 0
	newVoter := func(i int) *voter {
		started++
		p := id.PeerID{byte(i + 1)}
		return &voter{peer: p, incarnation: uint64(started), self: wire.Member{ID: uint64(started), Peer: p, Nonce: uint64(started)}}
	}
	var all []*voter
	for i := range expect {
		all = append(all, newVoter(i))
	}
	bootstrapped := make(map[ID]bool)
	var net []func()
	send := func(to int, deliver func(*voter)) {
		life := all[to].incarnation
		for rng.IntN(4) > 0 {
			net = append(net, func() {
				if all[to].incarnation == life {
					deliver(all[to])
				}
			})
			if rng.IntN(4) > 0 {
				return
			}
		}
	}
	round := uint64(0)
	for range 400 {
		switch k := rng.IntN(20); {
		case k == 0 && started < incarnations:
			i := rng.IntN(expect)
			all[i] = newVoter(i)
		case k < 3:
			i := rng.IntN(expect)
			round++
			c := NewCampaign(wire.Ballot{Round: round - uint64(rng.IntN(2)), Who: all[i].incarnation*1000 + round}, 2*(quorum-1), time.Duration(0))
			all[i].campaign = c
			for j := range expect {
				send(j, func(v *voter) {
					p := v.ballot.HandlePrepare(&wire.Prepare{Ballot: c.Ballot}, v.self)
					send(i, func(me *voter) {
						if me.campaign != c {
							return
						}
						e := c.HandlePromise(v.peer, p, func(voters []wire.Member) wire.Ancestry {
							return wire.Ancestry{HistoryID: ID{byte(round), byte(round >> 8), byte(i)}, Founders: voters}
						})
						if e == nil {
							return
						}
						for j := range expect {
							send(j, func(v *voter) {
								resp := v.ballot.HandleAccept(e)
								send(i, func(me *voter) {
									if me.campaign == c && c.HandleAccepted(v.peer, resp) {
										bootstrapped[c.Value.HistoryID] = true
									}
								})
							})
						}
					})
				})
			}
		default:
			for range 10 {
				if len(net) == 0 {
					break
				}
				i := rng.IntN(len(net))
				do := net[i]
				net[i] = net[len(net)-1]
				net = net[:len(net)-1]
				do()
			}
		}
	}
	return bootstrapped
}

// With at most 2Q-1 incarnations, at most one history is bootstrapped, whichever messages are lost or delayed. Most
// runs do bootstrap a history.
func TestAtMostOneBootstrap(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	done := 0
	for seed := range uint64(3000) {
		expect := 2 + int(seed%5)
		q := Quorum(expect)
		bootstrapped := runBallots(seed, expect, 2*q-1, q)
		if len(bootstrapped) > 1 {
			t.Fatalf("seed %d: %d histories were bootstrapped", seed, len(bootstrapped))
		}
		done += len(bootstrapped)
	}
	if done < 2500 {
		t.Errorf("only %d of 3000 runs bootstrapped a history", done)
	}
}

// A quorum that is not a majority sometimes bootstraps two histories. This shows that the previous test can fail.
func TestMinorityQuorumBootstrapsTwice(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3000) {
		if len(runBallots(seed, 4, 4, 2)) > 1 {
			return
		}
	}
	t.Error("a quorum of half the members never bootstrapped two histories")
}

// A vote implies a promise: a member that voted without receiving a Prepare rejects all lower ballots.
func TestVoteIsAPromise(t *testing.T) {
	t.Parallel()
	early, late := wire.Ballot{Round: 1, Who: 9}, wire.Ballot{Round: 2, Who: 1}
	value := wire.Ancestry{HistoryID: wire.HistoryID{2}, Founders: []wire.Member{{ID: 1}}}
	var b Ballot
	if v := b.HandleAccept(&wire.Accept{Ballot: late, Value: value}); v.Refused {
		t.Fatal("the first Accept was rejected")
	}
	if v := b.HandleAccept(&wire.Accept{Ballot: early, Value: wire.Ancestry{HistoryID: wire.HistoryID{1}}}); !v.Refused || v.Promised != late {
		t.Errorf("a lower ballot got a vote after a higher ballot: %+v", v)
	}
	if p := b.HandlePrepare(&wire.Prepare{Ballot: early}, wire.Member{ID: 1}); !p.Refused || p.Promised != late {
		t.Errorf("a lower ballot got a promise after a vote in a higher ballot: %+v", p)
	}
	if b.Value.HistoryID != value.HistoryID {
		t.Error("the vote was replaced")
	}
}
