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

// joinTimeout is how soon a handle must be online if the collection already exists.
const joinTimeout = 5 * time.Second

// commonMethods holds the methods that scripts use on all kinds.
type commonMethods interface {
	handle
	Status() collections.Status
	Strong(ctx context.Context) error
	Export(ctx context.Context, w io.Writer) error
}

// driver adapts a collection of any kind to scripts.
type driver interface {
	commonMethods

	// exec performs a write and returns its formatted outcome. It must not be called on a reader.
	exec(ctx context.Context, verb string, args []string) (result string, v collections.Version, err error)

	// dump returns the elements in order. It fails if the handle's read methods contradict each other.
	dump() (string, error)
}

// opener opens a collection of one kind, as a reader or a writer.
type opener func(net *mosaik.Network, name string, reader bool, opts ...collections.Option) (driver, error)

// script is a test scenario for one collection. Its first line has one letter for each node that opens the collection
// at the start: w for a writer, r for a reader. Each further line is a step:
//
//	put 1 10                   the first handle writes, and afterwards all handles must agree
//	1 put 1 20                 the second handle writes
//	put 1 30 = 20 true         ... and the outcome must have this Value and OK
//	put 1 40 | 1=40            ... and all handles must have these elements
//	fill 0 100 | #100          ... or this number of elements
//	open r                     another node opens the collection
type script struct {
	name string
	open opener
	text string
}

// runScripts runs each script as a subtest. The scripts of each kind are in a separate file.
func runScripts(t *testing.T, scripts []script) {
	t.Helper()
	for _, s := range scripts {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			roles, steps, _ := strings.Cut(strings.TrimSpace(s.text), "\n")
			nodes := len(roles) + strings.Count(steps, "open ")
			withNet(t, nodes, func(t *testing.T, net *testnet.Net) {
				st := &scriptRun{t: t, net: net, open: s.open}
				for _, role := range roles {
					st.join(role == 'r')
				}
				for i := range st.all {
					waitOnline(t, st.all[i])
				}
				for step := range strings.Lines(steps) {
					step = strings.TrimSpace(step)
					if step != "" {
						st.step(step)
					}
				}
			})
		})
	}
}

// scriptRun is the state of a running script.
type scriptRun struct {
	t    *testing.T
	net  *testnet.Net
	open opener
	all  []driver
}

func (s *scriptRun) join(reader bool) driver {
	s.t.Helper()
	h, err := s.open(s.net.Node(len(s.all)), "x", reader)
	if err != nil {
		s.t.Fatal(err)
	}
	s.all = append(s.all, h)
	return h
}

func (s *scriptRun) step(line string) {
	s.t.Helper()
	rest, content, _ := strings.Cut(line, " | ")
	rest, want, _ := strings.Cut(rest, " = ")
	words := strings.Fields(rest)
	actor := 0
	if n, err := strconv.Atoi(words[0]); err == nil {
		actor, words = n, words[1:]
	}
	version := s.all[0].Version()
	if words[0] == "open" {
		ctx, cancel := context.WithTimeout(s.t.Context(), joinTimeout)
		defer cancel()
		if err := s.join(words[1] == "r").When().Online(ctx); err != nil {
			s.t.Fatalf("%s: %v", line, err)
		}
	} else {
		ctx, cancel := context.WithTimeout(s.t.Context(), writeTimeout)
		defer cancel()
		got, v, err := s.all[actor].exec(ctx, words[0], words[1:])
		if err != nil {
			s.t.Fatalf("%s: %v", line, err)
		}
		if want != "" && got != want {
			s.t.Errorf("%s: the outcome is %s", line, got)
		}
		version = v
	}
	for i, h := range s.all {
		waitVersion(s.t, version, h)
		shown, err := h.dump()
		if err != nil {
			s.t.Errorf("%s: handle %d: %v", line, i, err)
		}
		if content == "" {
			content = shown // the other handles must match the first
		}
		if n, counted := strings.CutPrefix(content, "#"); counted && n != strconv.Itoa(h.Len()) || !counted && shown != content {
			s.t.Errorf("%s: handle %d has %s", line, i, shown)
		}
	}
}

// parseArg parses an argument of a step.
func parseArg[T any](text string) (v T) {
	if _, err := fmt.Sscan(text, &v); err != nil {
		panic(err) // the script is wrong
	}
	return v
}

func parseArgs[T any](texts []string) (out []T) {
	for _, text := range texts {
		out = append(out, parseArg[T](text))
	}
	return out
}

// formatOutcome formats the outcome of a write for comparison with a script.
func formatOutcome[T any](o collections.Outcome[T], err error) (string, collections.Version, error) {
	return fmt.Sprint(o.Value, " ", o.OK), o.Version, err
}

// numberRange returns the numbers in the range [args[0], args[1]).
func numberRange(args []string) (out []string) {
	for i := parseArg[int](args[0]); i < parseArg[int](args[1]); i++ {
		out = append(out, strconv.Itoa(i))
	}
	return out
}

func unknownVerb(verb string) (string, collections.Version, error) {
	return "", 0, fmt.Errorf("unknown verb %q", verb)
}

// formatElements joins elements, and checks that their number equals Len.
func formatElements(h handle, elements []string) (string, error) {
	if h.Len() != len(elements) {
		return "", fmt.Errorf("Len is %d, but the handle yields %d elements: %v", h.Len(), len(elements), elements)
	}
	if len(elements) == 0 {
		return "nothing", nil
	}
	return strings.Join(elements, " "), nil
}
