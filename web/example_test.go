package web_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/web"
)

// must stops an example at the first error.
func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

// send sends a request and returns the status and the body of the response. headers are pairs of names and values.
func send(method, url, body string, headers ...string) (status int, response string) {
	req := must(http.NewRequest(method, url, strings.NewReader(body)))
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	res := must(http.DefaultClient.Do(req))
	defer res.Body.Close()
	return res.StatusCode, strings.TrimSpace(string(must(io.ReadAll(res.Body))))
}

// HTTP clients read and write the same map as the Go program.
func ExampleHandler() {
	ctx := context.Background()
	net := must(mosaik.New(ctx, "example handler", mosaik.WithoutRegistry()))
	defer net.Close()

	// The short bootstrap delay only speeds up the example.
	quick := collections.WithGroup(groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond}))
	visits := must(collections.NewMap[string, int](net, "visits", quick))
	must(visits.Put(ctx, "home", 41))

	server := httptest.NewServer(web.Handler(net))
	defer server.Close()

	send("POST", server.URL+"/api/maps/visits/add?key=home", "1")
	fmt.Println(send("GET", server.URL+"/api/maps/visits?key=home", ""))
	fmt.Println(visits.Get("home"))
	// Output:
	// 200 42
	// 42 true
}

// The handler is mounted below a path of an existing server, and a client calls a function through it.
func ExamplePrefix() {
	net := must(mosaik.New(context.Background(), "example prefix", mosaik.WithoutRegistry()))
	defer net.Close()
	must(functions.Serve(net, "greet", func(_ context.Context, name string) (string, error) {
		return "hello, " + name, nil
	}))

	mux := http.NewServeMux()
	mux.Handle("/mosaik/", web.Handler(net, web.Prefix("/mosaik/")))
	server := httptest.NewServer(mux)
	defer server.Close()

	fmt.Println(send("POST", server.URL+"/mosaik/api/functions/greet", "Ann"))
	// Output: 200 "hello, Ann"
}

func ExampleToken() {
	net := must(mosaik.New(context.Background(), "example token", mosaik.WithoutRegistry()))
	defer net.Close()

	const token = "J7Q2K4XW9MZP3RTB6VNA" // In a real program, read it from a file or the environment.
	server := httptest.NewServer(web.Handler(net, web.Token(token)))
	defer server.Close()

	status, _ := send("GET", server.URL+"/api/maps", "")
	fmt.Println(status)
	fmt.Println(send("GET", server.URL+"/api/maps", "", "Authorization", "Bearer "+token))
	// Output:
	// 401
	// 200 {"names":[]}
}

// Anyone may read, but only an administrator may write.
func ExampleAuthorize() {
	net := must(mosaik.New(context.Background(), "example authorize", mosaik.WithoutRegistry()))
	defer net.Close()

	isAdmin := func(*http.Request) bool { return false } // Check the application's session here.
	server := httptest.NewServer(web.Handler(net, web.Authorize(func(r *http.Request) error {
		if r.Method != http.MethodGet && !isAdmin(r) {
			return functions.Errorf(functions.PermissionDenied, "administrators only")
		}
		return nil
	})))
	defer server.Close()

	fmt.Println(send("DELETE", server.URL+"/api/maps/visits?key=home", ""))
	// Output: 403 {"code":"permission_denied","message":"administrators only","effect":"none"}
}
