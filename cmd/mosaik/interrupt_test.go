package main

import (
	"context"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// Whenever a command is interrupted, its count is exact, or it says that further writes may have been applied.
func TestInterruptedCount(t *testing.T) {
	t.Parallel()
	const elements = 12
	count := regexp.MustCompile(`(?m)^(at least )?(\d+) (elements? added|items? appended)`)
	for _, command := range []string{"vec import NETWORK target --records", "log append NETWORK target"} {
		for _, after := range []int{1, elements / 2} {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, false)
				net := s.host().net
				vec, err := collections.NewVec[string](net, "target")
				s.check(nil, err)
				log, err := collections.NewLog[string](net, "target")
				s.check(nil, err)
				stored := func() int {
					info, err := log.Info(t.Context())
					s.check(nil, err)
					return vec.Len() + int(info.Next-info.Oldest)
				}
				// The response to a batch is still in flight when the test sees its elements.
				s.sim.SetLinks(testnet.Link{Delay: 50 * time.Millisecond})
				s.in = strings.NewReader(strings.Repeat(`{"text":"`+strings.Repeat("x", 300<<10)+"\"}\n", elements))
				ctx, interrupt := context.WithCancel(t.Context())
				go func() {
					defer interrupt()
					for ctx.Err() == nil && stored() < after {
						time.Sleep(10 * time.Millisecond)
					}
				}()
				var out strings.Builder
				err = s.prepare(ctx, &out, command)()
				if !errors.Is(err, context.Canceled) {
					t.Fatalf("%s: got %v, want an interruption", command, err)
				}
				reported, isLowerBound := 0, strings.Contains(interruptError(err).Error(), "outcome unknown")
				if m := count.FindStringSubmatch(out.String()); m != nil {
					reported, _ = strconv.Atoi(m[2])
					isLowerBound = isLowerBound && m[1] != ""
				} else if strings.HasPrefix(command, "vec") {
					isLowerBound = false // Without a count, a user assumes that nothing was added.
				}
				if n := stored(); reported > n || reported < n && !isLowerBound {
					t.Errorf("%s: %d elements are stored after %q and %q", command, n, &out, interruptError(err))
				}
			})
		}
	}
}
