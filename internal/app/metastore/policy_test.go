package metastore

import (
	"errors"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

func TestConfigureKeepsPolicyOfProgram(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		s, key, initial := c.stores[0], Key{"queue", "q"}, Config{Policy: &Policy{MaxAttempts: new(2)}}
		must(s.Create(c.ctx, key, initial))(t)
		q := must(collections.NewPriorityQueue[int, string, any](c.Node(0), "q"))(t)
		defer q.Close()
		must(q.SetPolicy(c.ctx, collections.JobPolicy{MaxAttempts: 9, ResultTTL: time.Hour, Jitter: -1}))(t)
		want := q.Policy()
		want.Backoff, want.MaxBackoff = time.Hour, time.Hour
		must(s.Configure(c.ctx, key, Config{Policy: &Policy{Backoff: milliseconds(time.Hour)}}))(t)
		if _, err := s.Configure(c.ctx, key, Config{Values: ValuesUntyped, Policy: &Policy{MaxAttempts: new(1)}}); !errors.Is(err, ErrInvalid) {
			t.Errorf("an invalid change returned %v", err)
		}
		must(s.Create(c.ctx, key, initial))(t)
		if got := q.Policy(); got != want {
			t.Errorf("the policy is %+v, want %+v", got, want)
		}
	})
}
