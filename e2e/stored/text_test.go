package stored

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
)

// decades is the duration of the leases, delays and TTLs in the archives.
const decades = 80 * 365 * 24 * time.Hour

type (
	counts   = collections.Map[string, int]
	jobQueue = collections.PriorityQueue[int, string, string]
)

type handle interface {
	When() *collections.When
	Strong(context.Context) error
}

// current returns h once it has applied its whole log.
func current[H handle](n *node, h H) H {
	check(h.When().Online(n.ctx))
	check(h.Strong(n.ctx))
	return h
}

func openCounts(n *node, name string, opts ...collections.Option) *counts {
	return current(n, must(collections.NewMap[string, int](n.Network, name, opts...)))
}

func openLog[T any](n *node, name string) *collections.Log[T] {
	return current(n, must(collections.NewLog[T](n.Network, name)))
}

func openQueue(n *node, name string) *jobQueue {
	return current(n, must(collections.NewPriorityQueue[int, string, string](n.Network, name)))
}

// openJobs returns a queue of package jobs, and the replica that serves it.
func openJobs(n *node, name string, opts ...collections.Option) (*jobs.Queue[string], *jobQueue) {
	replica := openQueue(n, name)
	return must(jobs.Connect[string](n.Network, name, opts...)), replica
}

type exporter interface {
	handle
	Export(context.Context, io.Writer) error
}

func export(n *node, h exporter) string {
	var text strings.Builder
	check(current(n, h).Export(n.ctx, &text))
	return text.String()
}

// exported returns a section whose text is the export of a collection.
func exported(n *node, h exporter, write func()) section {
	return section{func() string { return export(n, h) }, write}
}

// digest abbreviates a large value.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%d bytes %x", len(text), sum[:6])
}

// millis returns a Unix time, or 0 for the zero time.
func millis(t time.Time) int64 { return max(0, t.UnixMilli()) }

// lines formats each element, and ends it with a newline.
func lines[T any](elements []T, format func(T) string) string {
	var text strings.Builder
	for _, e := range elements {
		fmt.Fprintln(&text, format(e))
	}
	return text.String()
}

func entries(m *counts) string { return fmt.Sprintln(maps.Collect(m.All())) }

func items[T any](n *node, l *collections.Log[T]) []collections.Item[T] {
	return collect(l.Read(n.ctx, collections.Oldest(), collections.Next()))
}

// words returns the items of a log in one line.
func words(n *node, l *collections.Log[string]) string {
	var text strings.Builder
	for _, item := range items(n, l) {
		text.WriteString(item.Value + " ")
	}
	return text.String() + "\n"
}

func sources(n *node, h interface {
	Sources(context.Context) iter.Seq2[collections.Source, error]
}) string {
	all := collect(h.Sources(n.ctx))
	slices.SortFunc(all, func(a, b collections.Source) int { return strings.Compare(a.Name, b.Name) })
	return sourcesInOrder(all)
}

func sourcesInOrder(all []collections.Source) string {
	return lines(all, func(s collections.Source) string {
		return fmt.Sprintf("source %q at %d, written %d", s.Name, s.Last, millis(s.Time))
	})
}

// replace replaces old, which must occur once in text.
func replace(text, old, with string) string {
	equal("occurrences of "+old, strings.Count(text, old), 1)
	return strings.Replace(text, old, with, 1)
}
