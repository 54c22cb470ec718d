package collections_test

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// lateWithin is how soon a handle is online that is opened when the collection exists.
const lateWithin = 5 * time.Second

// common is what all kinds have.
type common interface {
	handle
	Status() collections.Status
	Strong(ctx context.Context) error
	Export(ctx context.Context, w io.Writer) error
}

// player is a collection of any kind as scripts use it.
type player interface {
	common

	// play does a write and returns what came of it. Readers have none.
	play(ctx context.Context, verb string, args []string) (result string, v collections.Version, err error)

	// show returns the elements in their order, and fails if the reads of the handle contradict each other.
	show() (string, error)
}

// opener opens a collection of some kind, for reading only if so asked.
type opener func(net *mosaik.Network, name string, reader bool, opts ...collections.Option) (player, error)

// script is what happens to one collection. Its first line has a letter for each node that opens it at once: w as a
// writer, r as a reader. Each further line is a step:
//
//	put 1 10                   the first writer does it, and all handles show the same afterwards
//	1 put 1 20                 the second handle does it
//	put 1 30 = 20 true         ... and the outcome has this value, and this in OK
//	put 1 40 | 1=40            ... and then all handles show this
//	fill 0 100 | #100          ... or so many elements
//	open r                     one more node opens it
type script struct {
	name string
	open opener
	text string
}

// play runs scripts. Each kind has a file with its own.
func play(t *testing.T, scripts []script) {
	t.Helper()
	for _, s := range scripts {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			roles, steps, _ := strings.Cut(strings.TrimSpace(s.text), "\n")
			nodes := len(roles) + strings.Count(steps, "open ")
			simulated(t, nodes, func(t *testing.T, net *testnet.Net) {
				st := &stage{t: t, net: net, open: s.open}
				for _, role := range roles {
					st.join(role == 'r')
				}
				for i := range st.all {
					online(t, st.all[i])
				}
				for step := range strings.Lines(steps) {
					if step = strings.TrimSpace(step); step != "" {
						st.step(step)
					}
				}
			})
		})
	}
}

// stage is a script while it is played.
type stage struct {
	t    *testing.T
	net  *testnet.Net
	open opener
	all  []player
}

func (s *stage) join(reader bool) player {
	s.t.Helper()
	h, err := s.open(s.net.Node(len(s.all)), "x", reader)
	if err != nil {
		s.t.Fatal(err)
	}
	s.all = append(s.all, h)
	return h
}

func (s *stage) step(line string) {
	s.t.Helper()
	rest, content, _ := strings.Cut(line, " | ")
	rest, want, _ := strings.Cut(rest, " = ")
	words := strings.Fields(rest)
	who := 0
	if n, err := strconv.Atoi(words[0]); err == nil {
		who, words = n, words[1:]
	}
	version := s.all[0].Version()
	if words[0] == "open" {
		ctx, cancel := context.WithTimeout(s.t.Context(), lateWithin)
		defer cancel()
		if err := s.join(words[1] == "r").When().Online(ctx); err != nil {
			s.t.Fatalf("%s: %v", line, err)
		}
	} else {
		ctx, cancel := context.WithTimeout(s.t.Context(), writeWithin)
		defer cancel()
		got, v, err := s.all[who].play(ctx, words[0], words[1:])
		if err != nil {
			s.t.Fatalf("%s: %v", line, err)
		}
		if want != "" && got != want {
			s.t.Errorf("%s: the outcome is %s", line, got)
		}
		version = v
	}
	for i, h := range s.all {
		reach(s.t, version, h)
		shown, err := h.show()
		if err != nil {
			s.t.Errorf("%s: handle %d: %v", line, i, err)
		}
		if content == "" {
			content = shown // of the first one
		}
		if n, counted := strings.CutPrefix(content, "#"); counted && n != strconv.Itoa(h.Len()) || !counted && shown != content {
			s.t.Errorf("%s: handle %d has %s", line, i, shown)
		}
	}
}

// word reads an argument of a step.
func word[T any](text string) (v T) {
	if _, err := fmt.Sscan(text, &v); err != nil {
		panic(err) // the script is wrong
	}
	return v
}

func wordsOf[T any](texts []string) (out []T) {
	for _, text := range texts {
		out = append(out, word[T](text))
	}
	return out
}

// came says what came of a write.
func came[T any](o collections.Outcome[T], err error) (string, collections.Version, error) {
	return fmt.Sprint(o.Value, " ", o.OK), o.Version, err
}

// numbers returns those from one to before another.
func instanceMetrics(args []string) (out []string) {
	for i := word[int](args[0]); i < word[int](args[1]); i++ {
		out = append(out, strconv.Itoa(i))
	}
	return out
}

func outcomeUnknown(verb string) (string, collections.Version, error) {
	return "", 0, fmt.Errorf("there is no %q", verb)
}

// shown joins elements, and checks that there are as many as the handle says.
func shown(h handle, elements []string) (string, error) {
	if h.Len() != len(elements) {
		return "", fmt.Errorf("Len is %d, there are %d: %v", h.Len(), len(elements), elements)
	}
	if len(elements) == 0 {
		return "nothing", nil
	}
	return strings.Join(elements, " "), nil
}
