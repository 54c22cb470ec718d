package collections

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

// Every option states which kinds and roles reject it.
func TestOptionScopes(t *testing.T) {
	t.Parallel()
	const all = "map set vec cell once queue log lock keyedlock"
	cases := map[string]struct {
		option           Option
		kinds, ignoredBy string
	}{
		"Bounded":            {Bounded(1), "vec queue", ""},
		"CreatedWith":        {CreatedWith(Quota(1)), all, ""},
		"DiscardUnread":      {DiscardUnread(), "log", ""},
		"KeepUnread":         {KeepUnread(), "log", ""},
		"ExpectMembers":      {ExpectMembers(3), all, ""},
		"KeepBytes":          {KeepBytes(0), "log", ""},
		"KeepFor":            {KeepFor(time.Hour), "log", ""},
		"LeaseTime":          {LeaseTime(defaultLeaseTime), "map log lock keyedlock", ""},
		"Observer":           {Observer(), all, ""},
		"Quota":              {Quota(0), "map set vec cell once queue", "reader client"},
		"RequireTicket":      {RequireTicket(nil), all, ""},
		"JSONValues":         {JSONValues(), "map vec cell once queue log", ""},
		"ShareValues":        {ShareValues(), "map cell once", ""},
		"Voter":              {Voter(), all, ""},
		"WithChangedSecret":  {WithChangedSecret("a", "b"), all, ""},
		"WithChangingSecret": {WithChangingSecret("a", "b"), all, ""},
		"WithEarlyCommit":    {WithEarlyCommit(), all, ""},
		"WithGroup":          {WithGroup(), all, ""},
		"WithSecret":         {WithSecret("a"), all, ""},
		"WithSecretOptional": {WithSecretOptional(), all, ""},
		"WithStorage":        {WithStorage(logstore.Memory()), all, "client"},
	}
	if got, want := slices.Sorted(maps.Keys(cases)), exportedOptions(t); !slices.Equal(got, want) {
		t.Fatalf("the table has the options %v, and the package has %v", got, want)
	}
	for name, c := range cases {
		o := options{RawName: "c"}
		if err := c.option(&o); err != nil {
			t.Fatal(err)
		}
		for _, k := range []engine.Kind{engine.KindMap, engine.KindSet, engine.KindVec, engine.KindCell, engine.KindOnce, engine.KindQueue, engine.KindLog, engine.KindLock, engine.KindKeyedLock} {
			for _, r := range []role{roleWriter, roleReader, roleClient} {
				for _, o.shared = range []bool{false, true} {
					var want string
					if !slices.Contains(strings.Fields(c.kinds), k.Name) {
						want = name + " does not apply to a " + k.Name
					} else if strings.Contains(c.ignoredBy, string(r)) && !o.shared {
						want = name + " does not apply to a " + string(r)
					}
					if got := o.checkScopes(k, r); (got == nil) != (want == "") || got != nil && !strings.Contains(got.Error(), want) {
						t.Errorf("%s for the %s of a %s (shared: %v): got %v, want %q", name, r, k.Name, o.shared, got, want)
					}
				}
			}
		}
	}
}

// exportedOptions returns the sorted names of the package's exported functions that return an Option.
func exportedOptions(t *testing.T) (names []string) {
	paths, _ := filepath.Glob("*.go") // The pattern is valid.
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok || !f.Name.IsExported() || f.Type.Results.NumFields() != 1 {
				continue
			}
			if result, ok := f.Type.Results.List[0].Type.(*ast.Ident); ok && result.Name == "Option" {
				names = append(names, f.Name.Name)
			}
		}
	}
	slices.Sort(names)
	return names
}
