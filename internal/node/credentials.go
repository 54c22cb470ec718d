package node

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

// Credential describes a ticket or a certificate that expires.
type Credential struct {
	Kind, Name string // the labels of its series
	Expires    time.Time
	Due        bool   // it should have been renewed by now
	Note       string // appears in the node's status unless it is empty
}

// RenewalPeriod returns how long before its expiry a credential is due for renewal: a fifth of its lifetime.
func RenewalPeriod(issued, expires time.Time) time.Duration { return expires.Sub(issued) / 5 }

// credentials is the service that reports the expiry of a node's credentials.
type credentials struct {
	exported metric.Objects[credentials]

	mu      sync.Mutex
	sources []func() []Credential // append-only
}

// ReportCredentials adds the results of source to the node's metrics and status until the node closes. source is called for
// each scrape and each status request, possibly concurrently.
func (n *Node) ReportCredentials(source func() []Credential) {
	c, err := Attach(n, "credentials", startCredentials)
	if err != nil { // the node is closed
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sources = append(c.sources, source)
}

func startCredentials(n *Node) (*credentials, error) {
	part := metric.New(n.Metrics, "credential", metric.Label(n.NetworkName, n.Network))
	set := metric.NewSet[credentials](part, "node")
	desc := set.Desc("expiry_timestamp_seconds", "Expiry of a ticket or a certificate in seconds since the Unix epoch. "+
		"The label due is true once it should have been renewed.", "kind", "name", "due")
	set.CollectExtra = func(key metric.Key, nodes []*credentials, out chan<- prometheus.Metric) {
		for labels, c := range earliestByLabels(nodes) {
			out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(c.Expires.Unix()), key.Name, key.ID, labels[0], labels[1], strconv.FormatBool(c.Due))
		}
	}
	c := &credentials{exported: metric.Register(part, set)}
	if err := part.Err(); err != nil {
		n.Logger.Warn("the expiry of credentials is not exported", "err", err)
	}
	c.exported.Add(metric.Key{Name: n.Name, ID: n.ID().Short()}, c)
	return c, nil
}

// earliestByLabels returns the first credential to expire for each kind and name, because duplicate series fail a scrape.
func earliestByLabels(nodes []*credentials) map[[2]string]Credential {
	earliest := make(map[[2]string]Credential)
	for _, n := range nodes {
		for _, c := range n.list() {
			labels := [2]string{c.Kind, strings.ToValidUTF8(c.Name, "?")}
			if other, ok := earliest[labels]; !ok || c.Expires.Before(other.Expires) {
				earliest[labels] = c
			}
		}
	}
	return earliest
}

func (c *credentials) list() (all []Credential) {
	c.mu.Lock()
	sources := c.sources
	c.mu.Unlock()
	for _, source := range sources {
		all = append(all, source()...)
	}
	return all
}

// Describe implements [Service].
func (c *credentials) Describe(out *status.Node) {
	for _, credential := range c.list() {
		if credential.Note != "" {
			reason.AddNote(out, status.CodeCredentialExpiry, credential.Note)
		}
	}
}

// Close implements [Service].
func (c *credentials) Close(context.Context) error {
	c.Kill()
	return nil
}

// Kill implements [Service].
func (c *credentials) Kill() { c.exported.Remove(c) }
