package functions_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

type reportError struct{ Text, Report string }

func (e reportError) Error() string { return e.Text }

// The message of an error says which part of the error exceeded its limit.
func TestErrorPastItsLimits(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		details := functions.Details[reportError]()
		serve(t, net.Node(0), "fail", func(_ context.Context, e reportError) (int, error) { return 0, e }, details)
		fail := caller[reportError, int](t, net.Node(1), "fail", details)
		for _, c := range []struct {
			text, report       int // sizes in bytes
			truncated, omitted bool
		}{
			{4096, 10_000, false, false}, {4098, 0, true, false}, {2, 24 << 10, false, true}, {4096, 24 << 10, true, true},
		} {
			sent := reportError{strings.Repeat("é", c.text/2), strings.Repeat("x", c.report)}
			_, err := call(t, time.Second, fail, sent)
			got, delivered := errors.AsType[reportError](err)
			text := err.Error()
			if delivered == c.omitted || delivered && got != sent || !utf8.ValidString(text) ||
				strings.Contains(text, "(truncated)") != c.truncated || strings.Contains(text, "details omitted") != c.omitted {
				t.Errorf("%+v: the details were delivered: %v, and the message ends with %q", c, delivered, text[max(len(text)-100, 0):])
			}
		}
	})
}

// An item of the maximum size arrives, and a larger item fails the send.
func TestStreamItemPastTheLimit(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		const largest = functions.MaxBytes - 4 // the length of a string takes four bytes
		_, err := functions.ServeStream(net.Node(0), "grow", func(_ context.Context, size int, send func(string) error) error {
			return errors.Join(send(strings.Repeat("x", size)), send(strings.Repeat("x", size+1)))
		})
		if err != nil {
			t.Fatal(err)
		}
		var sizes []int
		for item, failed := range caller[int, string](t, net.Node(1), "grow").CallStream(t.Context(), largest) {
			err = failed
			if err == nil {
				sizes = append(sizes, len(item))
			}
		}
		if e, ok := errors.AsType[*functions.Error](err); !ok || e.Code != functions.ResourceExhausted || len(sizes) != 1 || sizes[0] != largest {
			t.Errorf("received items of the sizes %v, and then %v", sizes, err)
		}
	})
}
