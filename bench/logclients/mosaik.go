package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/mosaikcluster"
	"github.com/mosaik-go/mosaik/bench/server"
)

// producers is the number of concurrent requests that fill the queue.
const producers = 200

// followerMetric matches the metric of a group that a node does not lead.
var followerMetric = regexp.MustCompile(`(?m)^mosaik_groups_leads\{.*\} 0$`)

type mosaikNodes struct {
	client *http.Client
	url    string // of the preferred leader
	filled bool   // the backlog of the log is complete
	pushed int    // number of jobs so far
}

// startMosaik builds the command of the source tree at root, links its clients into dir, and starts the nodes.
func startMosaik(ctx context.Context, root, dir string, c *harness.Cleanup) (cluster, error) {
	clients, err := filepath.Abs(filepath.Join(root, "web/clients"))
	if err != nil {
		return nil, err
	}
	command := filepath.Join(dir, "mosaik-command")
	err = errors.Join(
		os.Symlink(filepath.Join(clients, "python/mosaik"), filepath.Join(dir, "mosaik")),
		os.Symlink(filepath.Join(clients, "mosaik.mjs"), filepath.Join(dir, "mosaik.mjs")),
		harness.BuildMosaikFrom(ctx, root, command),
	)
	if err != nil {
		return nil, err
	}
	urls, err := mosaikcluster.Start(ctx, command, dir, c.Add)
	if err != nil {
		return nil, err
	}
	m := &mosaikNodes{client: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: producers}}, url: urls[0]}
	c.Add(m.client.CloseIdleConnections)
	for _, path := range []string{"collections/log/" + appendLog, "collections/log/" + backlogLog, "collections/queue/" + jobQueue, "queues/" + jobQueue + "/jobs/policy"} {
		if _, err := m.request(ctx, "PUT", "/api/"+path, []byte("{}")); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func (m *mosaikNodes) prepare(ctx context.Context, t *task) (err error) {
	t.System, t.URL, t.Token = "mosaik", m.url, mosaikcluster.Token
	switch t.Source {
	case backlogLog:
		t.Backlog, err = *items, m.fillLog(ctx)
	case jobQueue:
		t.Backlog, err = *jobs, m.fillQueue(ctx, t)
	}
	if err != nil {
		return err
	}
	return server.Poll(ctx, func() error {
		metrics, err := m.request(ctx, "GET", "/metrics", nil)
		if err == nil && followerMetric.Match(metrics) {
			err = errors.New("the first node does not lead all collections")
		}
		return err
	})
}

// fillLog appends the backlog on its first call.
func (m *mosaikNodes) fillLog(ctx context.Context) error {
	if m.filled {
		return nil
	}
	m.filled = true
	values := make([]json.RawMessage, *items)
	for i := range values {
		values[i] = item(i)
	}
	for batch := range slices.Chunk(values, 2000) {
		body, err := json.Marshal(batch)
		if err != nil {
			return err
		}
		if _, err := m.request(ctx, "POST", "/api/logs/"+backlogLog+"/batch", body); err != nil {
			return err
		}
	}
	return nil
}

// fillQueue replaces the jobs that earlier measurements have completed.
func (m *mosaikNodes) fillQueue(ctx context.Context, t *task) error {
	completed, err := m.count(ctx, t)
	if err != nil {
		return err
	}
	first := m.pushed
	m.pushed = completed + *jobs
	return harness.Concurrently(producers, func(i int) error {
		for row := first + i; row < m.pushed; row += producers {
			if _, err := m.request(ctx, "POST", "/api/queues/"+jobQueue, item(row)); err != nil {
				return err
			}
		}
		return nil
	})
}

func (m *mosaikNodes) count(ctx context.Context, t *task) (int, error) {
	type consumer struct {
		Name string
		Lag  int
	}
	var info struct {
		Next, Completed  int
		Cursors, Workers []consumer
	}
	path := "/api/logs/" + t.Source
	if t.Kind == queueKind {
		path = "/api/queues/" + t.Source + "/jobs/stats"
	}
	body, err := m.request(ctx, "GET", path, nil)
	if err != nil {
		return 0, err
	}
	if err := json.Unmarshal(body, &info); err != nil {
		return 0, err
	}
	switch t.Kind {
	case appendKind:
		return info.Next - 1, nil
	case queueKind:
		return info.Completed, nil
	}
	for _, c := range slices.Concat(info.Cursors, info.Workers) {
		if c.Name == t.Consumer {
			return t.Backlog - c.Lag, nil
		}
	}
	return 0, nil // The driver has not created the consumer yet.
}

func (m *mosaikNodes) remove(ctx context.Context, t *task) error {
	consumers := "/workers/"
	if t.Kind == cursorKind {
		consumers = "/cursors/"
	}
	_, err := m.request(ctx, "DELETE", "/api/logs/"+t.Source+consumers+t.Consumer, nil)
	return err
}

// request returns the body of a successful response.
func (m *mosaikNodes) request(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, m.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+mosaikcluster.Token)
	response, err := m.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	if err == nil && response.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, response.Status, body)
	}
	return body, err
}
