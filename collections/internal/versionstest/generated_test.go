package versionstest

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var seedCount = flag.Int("versions.seeds", 0, "number of seeds of TestGeneratedTypes; the default depends on the tier")

// writers selects the steps of a handle and its member that a run takes.
type writers struct {
	declareCompanions, completeSchema, checkWrites bool
}

// store applies commands to a replica. Go cannot instantiate a handle for a generated type.
type store struct {
	*replica.Replica
	writers
}

func (s store) apply(cmd replica.Command) {
	if res := s.Apply(replica.LogPosition{Version: s.Applied().Version + 1, Time: 1}, &cmd); res.Problem != replica.None {
		panic(fmt.Sprintf("%+v fails with problem %d", cmd, res.Problem))
	}
}

func rowOf(t *typ) replica.RowType {
	return replica.RowType{Key: "postcard/1 string", Value: replica.TypeString("postcard/1", t.String())}
}

// open returns false if the type is not new. It also declares a type that removes and adds fields, as stored schemas have those.
func (s store) open(t *typ) (program, bool) {
	row := rowOf(t)
	if s.Schema().Knows(row.Digest()) {
		return program{}, false
	}
	ops := s.Schema().Declaration(row, 0, true)
	if !s.declareCompanions {
		ops = []replica.Op{replica.DeclareOp(row, 0)}
	}
	s.apply(replica.Command{Do: ops})
	own := must(codec.BareJSON(replica.SplitType(row.Value)))
	write := func(value any) error {
		data := must(own.Append(nil, new(json.RawMessage(jsonOf(value)))))
		cmd := replica.NewCommand(row.Digest(), replica.Op{Act: replica.Put, Key: "k", Value: replica.Text(data)})
		if ops := s.Schema().Versions().Completion(); len(ops) > 0 && s.completeSchema {
			s.apply(replica.Command{Do: ops})
		}
		if s.checkWrites && s.Schema().Versions().NeedsCheck(cmd.Type) {
			if err := s.FieldLoss(&cmd); err != nil {
				return err
			}
		}
		s.apply(cmd)
		return nil
	}
	read := func() any {
		stored, ok := s.Table().Get("k")
		if !ok {
			return nil
		}
		var text json.RawMessage
		check(must(codec.BareJSON(replica.SplitType(s.Schema().Type(stored.Value.Type)))).Decode([]byte(stored.Value.Data), &text))
		return t.view(treeOf(string(text)))
	}
	return program{t, write, read}, true
}

// runGenerated lets two or three generated versions of a type write in turns.
func runGenerated(seed int, w writers, count *outcomes) error {
	g, s := &generator{Rand: rand.New(rand.NewPCG(uint64(seed), 0))}, store{replica.New(replica.KindTable), w}
	first, _ := s.open(g.record(2))
	programs := []program{first}
	for len(programs) < 2+seed%2 {
		if p, ok := s.open(g.release(programs[g.IntN(len(programs))].typ)); ok {
			programs = append(programs, p)
		}
	}
	if err := g.writeInTurns(programs, 12, count); err != nil {
		return err
	}
	if ops := s.Schema().Versions().Completion(); len(ops) > 0 {
		return fmt.Errorf("%q still lacks %v", s.Schema().Types, ops)
	}
	return nil
}

func TestGeneratedTypes(t *testing.T) {
	seeds := max(*seedCount, tier.Pick(30, 400, 10_000))
	for name, w := range map[string]writers{
		"companions are declared with the type":     {declareCompanions: true, checkWrites: true},
		"an earlier release has declared the types": {completeSchema: true, checkWrites: true},
	} {
		t.Run(name, func(t *testing.T) {
			var count outcomes
			for seed := range seeds {
				if err := runGenerated(seed, w, &count); err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
			}
			t.Logf("%+v", count)
			if count.rejected > count.applied/20 {
				t.Error("too many writes are rejected")
			}
			if count.removedLost > 1+count.applied/100 {
				t.Error("too many writes lose removed fields")
			}
		})
	}
}

// The model must detect the losses that each of the writers' steps prevents.
func TestGeneratedTypesNeedEachStep(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for _, w := range []writers{{checkWrites: true}, {declareCompanions: true}} {
		seed := 0
		for seed < 400 && runGenerated(seed, w, new(outcomes)) == nil {
			seed++
		}
		if seed == 400 {
			t.Errorf("%+v loses nothing", w)
		}
	}
}
