package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

var opensLarge = flag.Bool("large", false, "open a map and a log for the commands with large values")

// largeValue returns a text of almost 4 MiB, which consists of the key, a colon, and random letters that the key
// determines.
func largeValue(key string) string {
	value := make([]byte, collections.MaxAppendBytes-64)
	rand.NewChaCha8(sha256.Sum256([]byte(key))).Read(value)
	for i, b := range value {
		value[i] = 'a' + b%26
	}
	copy(value, key+":")
	return string(value)
}

// keyOfLarge returns the key of a result of largeValue. It fails if the value is damaged.
func keyOfLarge(value string) (string, error) {
	key, _, _ := strings.Cut(value, ":")
	if value != largeValue(key) {
		return "", fmt.Errorf("the value %.30q of %d bytes is damaged", value, len(value))
	}
	return key, nil
}

type largeDef struct {
	values collections.MapDef[string, string]
	items  collections.LogDef[string]
}

func defineLarge(opts []groups.Option) largeDef {
	return largeDef{
		collections.DefineMap[string, string]("large values", collections.WithGroup(opts...)),
		collections.DefineLog[string]("large items", collections.WithGroup(opts...)),
	}
}

// largeCollections hold only results of largeValue.
type largeCollections struct {
	values *collections.Map[string, string]
	items  *collections.Log[string]
}

func (d largeDef) open(net *mosaik.Network) (*largeCollections, error) {
	values, err1 := d.values.Writer(net)
	items, err2 := d.items.Writer(net)
	return &largeCollections{values, items}, errors.Join(err1, err2)
}

// keys checks the values of the map and the items of the log in the local replicas, and returns their keys.
func (c *largeCollections) keys(ctx context.Context) (values, items []string, err error) {
	if err := errors.Join(c.values.Strong(ctx), c.items.Strong(ctx)); err != nil {
		return nil, nil, err
	}
	for key, value := range c.values.All() {
		if value != largeValue(key) {
			return nil, nil, fmt.Errorf("the value of %s is damaged", key)
		}
		values = append(values, key)
	}
	for item, err := range c.items.Read(ctx, collections.Oldest(), collections.Next()) {
		if err != nil {
			return nil, nil, err
		}
		key, err := keyOfLarge(item.Value)
		if err != nil {
			return nil, nil, err
		}
		items = append(items, key)
	}
	return values, items, nil
}

type handle interface {
	Status() collections.Status
	DeleteSource(context.Context, string) (bool, error)
}

// largeHandles returns the collections to which putLarge writes.
func (s *server) largeHandles() []handle { return []handle{s.large.values, s.large.items, s.queue} }

func init() {
	commands["put-large"] = (*server).putLarge
	commands["large-keys"] = (*server).largeKeys
	commands["large-roles"] = func(s *server, _ context.Context, _ string) (any, error) {
		var roles []string
		for _, h := range s.largeHandles() {
			g := h.Status().Group
			if !g.Ready || g.Voters < *expect {
				return nil, fmt.Errorf("a group is not ready: %v", g)
			}
			roles = append(roles, g.Role.String())
		}
		return roles, nil
	}
	commands["compacted"] = func(s *server, _ context.Context, _ string) (any, error) {
		for _, h := range s.largeHandles() {
			if g := h.Status().Group; !g.LogCut || g.LogBytes > 1<<20 {
				return nil, fmt.Errorf("the log of the %s still has %d bytes", g.Name, g.LogBytes)
			}
		}
		return nil, nil
	}
	commands["fill-logs"] = func(s *server, ctx context.Context, _ string) (any, error) {
		for _, h := range s.largeHandles() {
			for range 2 * maxEntries {
				if _, err := h.DeleteSource(ctx, "none"); err != nil { // a command without an effect
					return nil, err
				}
			}
		}
		return nil, nil
	}
}

// putLarge stores a large value in the map, in the log, and as the result of a job.
func (s *server) putLarge(ctx context.Context, key string) (any, error) {
	value := largeValue(key)
	_, err1 := s.large.values.Put(ctx, key, value)
	_, err2 := s.large.items.Append(ctx, value)
	_, err3 := s.queue.SetPolicy(ctx, collections.JobPolicy{ResultTTL: time.Hour})
	_, err4 := s.queue.Enqueue(ctx, jobSpec{Key: key})
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return nil, err
	}
	j, err := s.queue.Take(ctx, time.Minute)
	if err != nil {
		return nil, err
	}
	return nil, errors.Join(j.SetResult(value), j.Done(ctx))
}

// largeKeys checks what putLarge has stored, and returns the keys of the values, of the items and of the results.
func (s *server) largeKeys(ctx context.Context, _ string) (any, error) {
	values, items, err := s.large.keys(ctx)
	if err != nil {
		return nil, err
	}
	var results []string
	for _, key := range values {
		status, err := s.queue.JobStatus(ctx, key)
		if err != nil {
			return nil, err
		}
		var result string
		if json.Unmarshal(status.Result, &result) == nil && result == largeValue(key) {
			results = append(results, key)
		}
	}
	return map[string][]string{"values": values, "items": items, "results": results}, nil
}
