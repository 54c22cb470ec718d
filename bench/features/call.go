package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/mosaikcluster"
	"github.com/mosaik-go/mosaik/bench/server"
)

// The interfaces.
const (
	goMember   = "Go member"
	goClient   = "Go client"
	overHTTP   = "HTTP"
	inPython   = "Python"
	inNode     = "Node.js"
	viaCommand = "command"
)

var httpClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: workers}}

// target is a running network.
type target struct {
	input
	url     string   // of the leader's HTTP server
	env     []string // for the command
	drivers map[string]*server.Driver
}

// startDrivers passes the input and the URL to a new driver for each language.
func (t *target) startDrivers(c *harness.Cleanup) (err error) {
	config := string(encode(map[string]any{
		"url": t.url, "token": mosaikcluster.Token, "value": t.value(), "elements": t.elements, "messages": t.messages,
		"workers": workers, "batch": batchSize, "keys": manyKeys(), "changes": changes,
	}))
	t.drivers = map[string]*server.Driver{}
	for language, args := range map[string][]string{inPython: {*python, "-B", "driver.py"}, inNode: {"node", "driver.mjs"}} {
		if t.drivers[language], err = server.StartDriver(workDir, append(args, config), c.Add); err != nil {
			return err
		}
	}
	return nil
}

// call is one run of a feature through an interface.
type call struct {
	context.Context
	*target
	*fixture // nil in the comparison

	feature, via string
	took         time.Duration // set by an op that times itself
}

// op does the work of a call, and returns a count that shows whether the work was done.
type op func(*call) (int, error)

// time returns the duration of do, which must return want.
func (c *call) time(do op, want int) (time.Duration, error) {
	start := time.Now()
	got, err := do(c)
	took := cmp.Or(c.took, time.Since(start))
	if err == nil && got != want {
		err = fmt.Errorf("the count is %d, want %d", got, want)
	}
	return took, err
}

// script runs the feature in the driver of the call's language.
func script(c *call) (int, error) {
	var result struct {
		Count   int
		Seconds float64
		Error   string
	}
	err := c.drivers[c.via].Run(c, c.feature, &result)
	if result.Error != "" {
		err = errors.New(result.Error)
	}
	c.took = time.Duration(result.Seconds * float64(time.Second))
	return result.Count, err
}

// send returns the body of a successful response.
func send(ctx context.Context, method, url, token string, body []byte) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := httpClient.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode/100 != 2 {
		text, _ := readAll(response.Body, nil)
		return nil, fmt.Errorf("%s %s: %s: %s", method, url, response.Status, text)
	}
	return response.Body, nil
}

func readAll(body io.ReadCloser, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(body)
}

// http sends a request such as "GET maps/m" to the API.
func (c *call) http(request string, body []byte) ([]byte, error) {
	method, path, _ := strings.Cut(request, " ")
	return readAll(send(c, method, c.url+"/api/"+path, mosaikcluster.Token, body))
}

// reply has the fields of all responses that an op reads.
type reply struct {
	ID                       string
	First, Last              int
	More                     bool
	Next, Cursor, Argument   json.RawMessage
	Entries, Elements, Items []json.RawMessage
}

// ask is like http, and decodes the response, if it has a body.
func (c *call) ask(request string, body []byte) (r reply, err error) {
	if body, err = c.http(request, body); err == nil && len(body) > 0 {
		err = json.Unmarshal(body, &r)
	}
	return r, err
}

// events is a stream of server-sent events.
type events struct {
	*bufio.Reader
	io.Closer
}

func (t *target) follow(ctx context.Context, query string) (events, error) {
	body, err := send(ctx, "GET", t.url+"/api/follow?"+query, mosaikcluster.Token, nil)
	return events{bufio.NewReader(body), body}, err
}

// until reads up to the next event of a kind. It returns that event, and the number of events before it.
func (e events) until(kind string) (line []byte, skipped int, err error) {
	field := []byte(`"kind":"` + kind + `"`)
	for {
		if line, err = e.ReadBytes('\n'); err != nil || bytes.Contains(line, field) {
			return line, skipped, err
		}
		if bytes.HasPrefix(line, []byte("data:")) {
			skipped++
		}
	}
}

// command returns the mosaik command with a subcommand such as "map get", the network, and further arguments.
func (t *target) command(ctx context.Context, subcommand string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, commandPath(), append(append(strings.Fields(subcommand), network), args...)...)
	cmd.Env = t.env
	return cmd
}

// run returns the output of a subcommand.
func (c *call) run(stdin []byte, subcommand string, args ...string) ([]byte, error) {
	cmd := c.command(c, subcommand, args...)
	cmd.Stdin = bytes.NewReader(stdin)
	return output(cmd)
}

func output(cmd *exec.Cmd) ([]byte, error) {
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	return out, err
}

// The following functions turn the result of an operation into the result of an op.

func done[T any](_ T, err error) (int, error)    { return 1, err }
func lines(out []byte, err error) (int, error)   { return bytes.Count(out, []byte("\n")), err }
func padding(out []byte, err error) (int, error) { return bytes.Count(out, []byte(pad)), err }

func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // The program encodes only its own types.
	}
	return b
}
