package functions_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

// CallJSON passes an unquoted request as raw bytes, and decodes a quoted request as Base64.
func TestCallJSONAcceptsUnquotedBytes(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "echo", func(_ context.Context, b []byte) (string, error) { return fmt.Sprintf("%q", b), nil })
		for request, want := range map[string]string{"test": "test", "1234": "1234", `"dGVzdA=="`: "test", "[116]": "t", "null": "", "": ""} {
			for got, err := range functions.CallJSON(t.Context(), net.Node(0), "echo", request) {
				if err != nil || got != fmt.Sprintf(`"\"%s\""`, want) {
					t.Errorf("%q: %s, %v, want %s", request, got, err, want)
				}
			}
		}
	})
}

// Function names are normalized, so differences in encoding and surrounding white space do not matter.
func TestNameIsNormalized(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "cafe\u0301\r\n", greet)
		for _, name := range []string{"café", "caf\xe9", " café\n"} {
			if _, err := caller[string, string](t, net.Node(1), name).Call(t.Context(), "ann"); err != nil {
				t.Errorf("%q: %v", name, err)
			}
			for _, err := range functions.CallJSON(t.Context(), net.Node(1), name, "ann") {
				if err != nil {
					t.Errorf("%q: %v", name, err)
				}
			}
		}
		if _, err := functions.Serve(net.Node(0), "\n", greet); err == nil {
			t.Error("a name of only white space was accepted")
		}
	})
}
