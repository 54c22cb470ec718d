package functions_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

// uid is an identifier with binary methods, like uuid.UUID. It cannot be decoded from an empty input.
type uid [2]byte

func (u uid) MarshalBinary() ([]byte, error) { return u[:], nil }

func (u *uid) UnmarshalBinary(b []byte) error {
	if len(b) != len(u) {
		return errors.New("invalid uid length")
	}
	copy(u[:], b)
	return nil
}

// parcelV2 is parcelV1 with an added field of a type with binary methods.
type (
	parcelV1 struct{ Name string }
	parcelV2 struct {
		Name string
		ID   uid
	}
)

func echoParcel(_ context.Context, p parcelV2) (parcelV2, error) { return p, nil }

func TestAddedBinaryFieldBetweenGoTypes(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "old", func(_ context.Context, p parcelV1) (parcelV1, error) { return p, nil })
		serve(t, net.Node(0), "new", echoParcel)
		full := parcelV2{"a", uid{1, 2}}
		if _, err := functions.ServeStream(net.Node(0), "items", func(_ context.Context, p parcelV2, send func(parcelV2) error) error {
			return send(p)
		}); err != nil {
			t.Fatal(err)
		}
		for i := range 2 {
			for name, want := range map[string]parcelV2{"old": {Name: "a"}, "new": full} {
				if got, err := call(t, time.Minute, caller[parcelV2, parcelV2](t, net.Node(i), name), full); err != nil || got != want {
					t.Errorf("node %d calls %s: %v, %v, want %v", i, name, got, err, want)
				}
			}
			if got, err := call(t, time.Minute, caller[parcelV1, parcelV2](t, net.Node(i), "new"), parcelV1{"a"}); err != nil || got != (parcelV2{Name: "a"}) {
				t.Errorf("node %d sends the old request: %v, %v, want a zero ID", i, got, err)
			}
			for got, err := range caller[parcelV2, parcelV2](t, net.Node(i), "items").CallStream(t.Context(), full) {
				if err != nil || got != full {
					t.Errorf("node %d receives the item %v, %v, want %v", i, got, err, full)
				}
			}
		}
	})
}

func TestCallJSONOmitsBinaryField(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "f", echoParcel)
		for i := range 2 {
			for request, want := range map[string]string{
				`{"Name":"a"}`:                    `{"Name":"a","ID":"base64:AAA="}`,
				`{"Name":"a","ID":"base64:AQI="}`: `{"Name":"a","ID":"base64:AQI="}`,
			} {
				for got, err := range functions.CallJSON(t.Context(), net.Node(i), "f", request) {
					if err != nil || got != want {
						t.Errorf("node %d sends %s: %s, %v, want %s", i, request, got, err, want)
					}
				}
			}
			for _, err := range functions.CallJSON(t.Context(), net.Node(i), "f", `{"ID":5}`) {
				if !errors.Is(err, functions.ErrNotBegun) || !strings.Contains(err.Error(), "field ID must be") {
					t.Errorf("node %d sends an invalid ID: %v, want an error that names the field", i, err)
				}
			}
		}
	})
}

func TestServeJSONOmitsBinaryField(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		if _, err := functions.ServeJSON(net.Node(0), "f", func(_ context.Context, request string) (string, error) {
			return request, nil
		}); err != nil {
			t.Fatal(err)
		}
		for i := range 2 {
			c := caller[parcelV1, parcelV2](t, net.Node(i), "f")
			want := parcelV2{Name: "a"}
			if got, err := call(t, time.Minute, c, parcelV1{"a"}); err != nil || got != want {
				t.Errorf("node %d: Call returns %v, %v, want %v", i, got, err, want)
			}
			for _, r := range c.All(t.Context(), parcelV1{"a"}) {
				if r.Err != nil || r.Value != want {
					t.Errorf("node %d: All yields %v, want %v", i, r, want)
				}
			}
			full := parcelV2{"a", uid{1, 2}}
			if got, err := call(t, time.Minute, caller[parcelV2, parcelV2](t, net.Node(i), "f"), full); err != nil || got != full {
				t.Errorf("node %d: Call returns %v, %v, want %v", i, got, err, full)
			}
			type index = map[parcelV2]int
			keyed := index{{"b", uid{}}: 1, full: 2, {"a", uid{3, 0}}: 3}
			if got, err := call(t, time.Minute, caller[index, index](t, net.Node(i), "f"), keyed); err != nil || len(got) != 3 || got[full] != 2 {
				t.Errorf("node %d: Call returns %v, %v, want %v", i, got, err, keyed)
			}
		}
	})
}
