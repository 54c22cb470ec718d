package sizetest

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// Each subscriber receives two consecutive values of the maximum size from a server with the smallest budget.
func TestLargestValuesOverHTTP(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	net := testnet.Loopback(t, 1)
	node.Of(net.Node(0)).MemoryLimit.Bytes = 32 << 20
	must(collections.NewMap[string, string](net.Node(0), "m", collections.ExpectMembers(1)))(t)
	must(collections.NewLog[string](net.Node(0), "l", collections.ExpectMembers(1)))(t)
	producer := must(streams.Produce[string](net.Node(0), streams.Named("s")))(t)
	server := httptest.NewServer(web.Handler(net.Node(0), web.Token(strings.Repeat("t", 32)), web.AllCollections()))
	defer server.Close()
	defer cancel()
	do := func(status int, method, path, body string) io.Reader {
		t.Helper()
		request := must(http.NewRequestWithContext(ctx, method, server.URL+"/api/"+path, strings.NewReader(body)))(t)
		request.Header = http.Header{"Authorization": {"Bearer " + strings.Repeat("t", 32)}, "Content-Type": {"application/json"}}
		response := must(server.Client().Do(request))(t)
		t.Cleanup(func() { response.Body.Close() })
		if response.StatusCode != status {
			t.Fatalf("%s %s: %s: %.300s", method, path, response.Status, must(io.ReadAll(response.Body))(t))
		}
		return response.Body
	}
	write := func(status int, method, path, body string) {
		t.Helper()
		must(io.ReadAll(do(status, method, path, body)))(t)
	}
	value := `"` + largest + `"`
	for path, send := range map[string]func(){
		"follow?of=maps/m":        func() { write(200, "PUT", "maps/m?key=k", value) },
		"logs/l/tail?from=oldest": func() { write(200, "POST", "logs/l/batch", "["+value+"]") },
		"follow?of=streams/s":     func() { check(t, producer.Send(ctx, largest)) },
	} {
		events := bufio.NewReader(do(200, "GET", path, ""))
		for range 2 {
			send()
			for line := ""; !strings.Contains(line, value); {
				next, err := events.ReadString('\n')
				if err != nil {
					t.Fatalf("%s: %v after %.300q", path, err, line)
				}
				if next != "\n" {
					line = next
				}
			}
		}
	}
	if body := must(io.ReadAll(do(200, "GET", "maps/m?key=k", "")))(t); !strings.Contains(string(body), value) {
		t.Errorf("the response has %d bytes", len(body))
	}
	write(413, "PUT", "maps/m?key=k", `"`+tooLarge+`"`)
}
