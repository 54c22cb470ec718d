package sim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// checkWitness proves a history linearizable by using the final log as the witness. It orders the calls as in the log
// and places each read at the earliest possible position. That order must explain all results, and no operation may
// precede an operation that completed before it started. The check needs no search, so it decides histories on which
// porcupine times out.
func checkWitness(history []*Op, log []Entry) error {
	byID := make(map[int]*Op)
	for _, o := range history {
		if o.Call != "" {
			byID[o.ID] = o
		}
	}
	at := make(map[*Op]int)             // position of each call, starting at 1
	values := make(map[string][]string) // successive values of each register
	positions := make(map[string][]int) // positions at which those values were written
	m := StateMachine{}
	for i, e := range log {
		number, _, _ := strings.Cut(e.Cmd, ":")
		id, err := strconv.Atoi(number)
		o := byID[id]
		if err != nil || o == nil {
			return fmt.Errorf("%q in the log was never called", e.Cmd)
		}
		result := m.Apply(e.Cmd)
		if o.OK && !o.NoResult && o.Result != result {
			return fmt.Errorf("%v returned %q, but the log yields %q", o, o.Result, result)
		}
		at[o] = i + 1
		values[o.Register], positions[o.Register] = append(values[o.Register], m[o.Register]), append(positions[o.Register], i+1)
	}
	var done, reads []*Op
	for _, o := range history {
		switch {
		case o.Call == "" && o.OK:
			reads = append(reads, o)
		case o.Call != "" && o.OK && at[o] == 0:
			return fmt.Errorf("%v succeeded but is not in the log", o)
		case at[o] != 0:
			done = append(done, o)
		}
	}
	// bounds returns the range of valid positions for an operation: after all calls that completed before it started,
	// and before all calls that started after it completed.
	bounds := func(o *Op) (low, high int) {
		high = len(log)
		for _, x := range done {
			if x.OK && x.End < o.Start {
				low = max(low, at[x])
			}
			if x.Start > o.End {
				high = min(high, at[x]-1)
			}
		}
		return low, high
	}
	for _, o := range done {
		if low, _ := bounds(o); low >= at[o] {
			return fmt.Errorf("%v is at %d, but started after the call at %d completed", o, at[o], low)
		}
	}
	slices.SortStableFunc(reads, func(a, b *Op) int { return int(a.Start - b.Start) })
	chosen := make([]int, len(reads))
	for i, o := range reads {
		low, high := bounds(o)
		for j, x := range reads[:i] {
			if x.End < o.Start {
				low = max(low, chosen[j])
			}
		}
		// The value at a position is the result of the last write up to that position.
		k, fits := 0, false
		for k < len(positions[o.Register]) && positions[o.Register][k] <= low {
			k++
		}
		for pos := low; pos <= high && !fits; {
			value := ""
			if k > 0 {
				value = values[o.Register][k-1]
			}
			fits = value == o.Result
			if fits {
				chosen[i] = pos
				break
			}
			if k == len(positions[o.Register]) {
				break
			}
			pos = positions[o.Register][k]
			k++
		}
		if !fits {
			return fmt.Errorf("%v from %v to %v saw %q, which the register did not hold between positions %d and %d of the log", o, o.Start, o.End, o.Result, low, high)
		}
	}
	return nil
}
