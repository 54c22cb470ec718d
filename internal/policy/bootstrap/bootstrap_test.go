package bootstrap

import (
	"slices"
	"testing"
)

func repeat(k Kind, n int) []Obstacle { return slices.Repeat([]Obstacle{{Kind: k}}, n) }

func TestJudge(t *testing.T) {
	single := func(e *Evidence) { e.Connected, e.Expected = 1, 1 }
	for name, c := range map[string]struct {
		kind   Kind
		n      int
		change func(*Evidence)
		isNew  bool
		wait   Wait
	}{
		"one silent seed":             {SilentSeed, 1, nil, true, NoWait},
		"two silent seeds":            {SilentSeed, 2, nil, true, WaitObstacles},
		"two seeds, one lacks it":     {SilentSeed, 2, func(e *Evidence) { e.Lacking = 1 }, true, NoWait},
		"the same, just started":      {SilentSeed, 2, func(e *Evidence) { e.Lacking, e.Recent = 1, true }, true, WaitObstacles},
		"surge":                       {SilentSeed, 3, func(e *Evidence) { e.Connected, e.Recent = 4, true }, true, WaitObstacles},
		"surge, later":                {SilentSeed, 3, func(e *Evidence) { e.Connected = 4 }, true, NoWait},
		"seeds, no quorum yet":        {SilentSeed, 2, func(e *Evidence) { e.Connected = 1 }, true, NoWait},
		"seeds, just created":         {SilentSeed, 9, func(e *Evidence) { e.Created = true }, true, NoWait},
		"seeds, lost":                 {SilentSeed, 9, func(e *Evidence) { e.Lost = true }, true, NoWait},
		"seed, one member":            {SilentSeed, 1, single, true, WaitObstacles},
		"seed, restored in roll call": {SilentSeed, 1, func(e *Evidence) { e.RollCall, e.Restoring = true, true }, true, WaitObstacles},
		"one silent member":           {SilentMember, 1, nil, false, NoWait},
		"two silent members":          {SilentMember, 2, func(e *Evidence) { e.Lacking = 5 }, false, WaitObstacles},
		"as many as expected":         {SilentMember, 3, func(e *Evidence) { e.Connected = 5 }, false, WaitObstacles},
		"members, just created":       {SilentMember, 2, func(e *Evidence) { e.Created = true }, false, WaitObstacles},
		"member, roll call":           {SilentMember, 1, func(e *Evidence) { e.RollCall = true }, false, WaitObstacles},
		"member, restored":            {SilentMember, 1, func(e *Evidence) { single(e); e.Restoring = true }, false, NoWait},
		"holder":                      {Holder, 1, func(e *Evidence) { e.Connected, e.Created = 5, true }, false, WaitObstacles},
		"holder, lost":                {Holder, 1, func(e *Evidence) { e.Lost = true }, false, WaitObstacles},
		"absent holder, lost":         {AbsentHolder, 1, func(e *Evidence) { e.Lost = true }, false, NoWait},
		"holder, restored":            {Holder, 1, func(e *Evidence) { e.Restoring = true }, false, NoWait},
		"no list, restored":           {NoList, 1, func(e *Evidence) { single(e); e.Restoring = true }, true, WaitObstacles},
		"rejected, lost":              {RejectedPeer, 1, func(e *Evidence) { e.Lost = true }, false, WaitObstacles},
		"rejected, alone":             {RejectedTicket, 1, func(e *Evidence) { e.Alone = true }, false, NoWait},
		"namesake, alone":             {Namesake, 1, func(e *Evidence) { e.Alone = true }, false, WaitObstacles},
		"discovery":                   {Discovery, 1, nil, false, WaitObstacles},
		"known history, lost":         {0, 0, func(e *Evidence) { e.Known, e.Lost, e.Created = true, true, true }, false, WaitHistory},
		"known history, restored":     {0, 0, func(e *Evidence) { e.Known, e.Restoring = true, true }, false, NoWait},
		"known history, alone":        {0, 0, func(e *Evidence) { e.Known, e.Alone = true, true }, false, NoWait},
		"removed":                     {0, 0, func(e *Evidence) { e.Removed, e.Restoring = true, true }, false, WaitAdmission},
	} {
		e := Evidence{Obstacles: repeat(c.kind, c.n), Connected: 2, Expected: 3}
		if c.change != nil {
			c.change(&e)
		}
		if v := Judge(e); v.New != c.isNew || v.Wait != c.wait {
			t.Errorf("%s: got %+v, want New = %v and Wait = %v", name, v, c.isNew, c.wait)
		}
	}
}

// eachEvidence enumerates the inputs of Judge with up to four members, and up to four silent hosts of each kind.
func eachEvidence(do func(e Evidence, seeds, members int)) {
	for bits := range 1 << 8 {
		set := func(bit int) bool { return bits>>bit&1 != 0 }
		e := Evidence{Removed: set(0), Known: set(1), Alone: set(2), Restoring: set(3), Lost: set(4), Created: set(5), RollCall: set(6), Recent: set(7)}
		for n := range 4 * 4 * 2 * 5 * 5 {
			e.Connected, e.Expected, e.Lacking = 1+n%4, 1+n/4%4, n/16%2
			seeds, members := n/32%5, n/160
			e.Obstacles = slices.Concat(repeat(SilentSeed, seeds), repeat(SilentMember, members))
			do(e, seeds, members)
		}
	}
}

func starts(e Evidence) bool { return Judge(e).Wait == NoWait && e.Connected > e.Expected/2 }

// Evidence has no field for the member's own store, so a store cannot turn a wait into a start either.
func TestMoreEvidenceNeverStarts(t *testing.T) {
	more := []func(*Evidence){
		func(e *Evidence) { e.Known = true },
		func(e *Evidence) { e.Removed = true },
		func(e *Evidence) { e.Recent = true },
		func(e *Evidence) { e.Lacking = 0 },
	}
	for k := range Namesake + 1 {
		more = append(more, func(e *Evidence) { e.Obstacles = append(slices.Clip(e.Obstacles), Obstacle{Kind: k}) })
	}
	eachEvidence(func(e Evidence, _, _ int) {
		if e.Removed || starts(e) { // TestLawsOfStart covers the first case
			return
		}
		for _, add := range more {
			after := e
			add(&after)
			if starts(after) {
				t.Fatalf("%+v waits, but %+v starts", e, after)
			}
		}
	})
}

func TestLawsOfStart(t *testing.T) {
	eachEvidence(func(e Evidence, seeds, members int) {
		check := func(holds bool, law string) {
			if !holds {
				t.Fatalf("%s: %+v", law, e)
			}
		}
		ordered, started := e.Alone || e.Restoring || e.Lost, starts(e)
		if !started {
			undisputed := !e.Known && !e.Removed && members == 0 && (seeds == 0 || e.Created)
			check(!undisputed || e.Connected <= e.Expected/2, "a quorum starts without evidence, and seeds block no creation")
			return
		}
		check(!e.Removed, "a removed member never starts")
		if ordered {
			return
		}
		check(!e.Known, "a known history blocks")
		check(members < min(e.Connected, e.Expected), "the unreachable members are a minority")
		check(e.Created || seeds < e.Connected+e.Lacking, "the silent seeds are a minority")
		check(!e.RollCall || members == 0 && (e.Created || seeds == 0), "a roll call needs all hosts")
		for k := Holder; k <= Namesake; k++ {
			with := e
			with.Obstacles = append(slices.Clip(e.Obstacles), Obstacle{Kind: k})
			check(!starts(with), "any obstacle other than silence blocks")
		}
	})
}
