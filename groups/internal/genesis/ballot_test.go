package genesis

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// electorate plays ballots among members that campaign at random, over a network that loses, doubles and delays, while up
// to spare members lose their memory and come back as others. It returns the histories that were founded.
func electorate(seed uint64, expect, incarnations, quorum int) map[ID]bool {
	rng := rand.New(rand.NewPCG(seed, 2))
	type voter struct {
		peer     id.PeerID
		self     wire.Member
		ballot   Ballot
		campaign *Campaign
		life     uint64
	}
	lives := 0
	fresh := func(i int) *voter {
		lives++
		p := id.PeerID{byte(i + 1)}
		return &voter{peer: p, life: uint64(lives), self: wire.Member{ID: uint64(lives), Peer: p, Nonce: uint64(lives)}}
	}
	var all []*voter
	for i := range expect {
		all = append(all, fresh(i))
	}
	founded := make(map[ID]bool)
	var net []func()
	send := func(to int, deliver func(*voter)) {
		life := all[to].life
		for rng.IntN(4) > 0 {
			net = append(net, func() {
				if all[to].life == life {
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
		case k == 0 && lives < incarnations:
			i := rng.IntN(expect)
			all[i] = fresh(i)
		case k < 3:
			i := rng.IntN(expect)
			round++
			c := NewCampaign(wire.Ballot{Round: round - uint64(rng.IntN(2)), Who: all[i].life*1000 + round}, 2*(quorum-1), time.Duration(0))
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
								answer := v.ballot.HandleAccept(e)
								send(i, func(me *voter) {
									if me.campaign == c && c.HandleAccepted(v.peer, answer) {
										founded[c.Value.HistoryID] = true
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
	return founded
}

// At most one history is founded while no more than 2Q-1 incarnations take part, whatever is lost or late; and one is,
// most of the time.
func TestOneFounding(t *testing.T) {
	t.Parallel()
	done := 0
	for seed := range uint64(3000) {
		expect := 2 + int(seed%5)
		q := Quorum(expect)
		founded := electorate(seed, expect, 2*q-1, q)
		if len(founded) > 1 {
			t.Fatalf("seed %d: %d histories were founded", seed, len(founded))
		}
		done += len(founded)
	}
	if done < 2500 {
		t.Errorf("only %d of 3000 founded anything", done)
	}
}

// With a quorum that is no majority there are two now and then, so the test above can fail.
func TestTwoFoundings(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3000) {
		if len(electorate(seed, 4, 4, 2)) > 1 {
			return
		}
	}
	t.Error("half of the members never founded twice")
}

// A vote is a promise too: a member that voted without having been asked to prepare refuses all earlier ballots.
func TestVoteIsAPromise(t *testing.T) {
	t.Parallel()
	early, late := wire.Ballot{Round: 1, Who: 9}, wire.Ballot{Round: 2, Who: 1}
	value := wire.Ancestry{HistoryID: wire.HistoryID{2}, Founders: []wire.Member{{ID: 1}}}
	var b Ballot
	if v := b.HandleAccept(&wire.Accept{Ballot: late, Value: value}); v.Refused {
		t.Fatal("a first vote was refused")
	}
	if v := b.HandleAccept(&wire.Accept{Ballot: early, Value: wire.Ancestry{HistoryID: wire.HistoryID{1}}}); !v.Refused || v.Promised != late {
		t.Errorf("an earlier ballot got a vote after a later one: %+v", v)
	}
	if p := b.HandlePrepare(&wire.Prepare{Ballot: early}, wire.Member{ID: 1}); !p.Refused || p.Promised != late {
		t.Errorf("an earlier ballot got a promise after a vote in a later one: %+v", p)
	}
	if b.Value.HistoryID != value.HistoryID {
		t.Error("the vote was replaced")
	}
}
