package replica

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/codec"
)

// Versions of a value type. They differ in which of the fields A to D they have.
type (
	typeAB   struct{ A, B int8 }
	typeABC  struct{ A, B, C int8 }
	typeABD  struct{ A, B, D int8 }
	typeABCD struct{ A, B, C, D int8 }
	typeA    struct{ A int8 }
)

// versionedReplica is a replica that programs with different versions of the value type write to.
type versionedReplica struct {
	*testing.T
	*Replica
}

func digestOf[V any]() (RowType, codec.Codec[V]) {
	c := codec.Must(codec.For[V]())
	return RowType{Value: TypeString(c.Name(), codec.Description(c))}, c
}

// declareVersion declares the value type V.
func declareVersion[V any](v versionedReplica) {
	typ, _ := digestOf[V]()
	if res := v.Apply(LogPosition{Version: v.Applied().Version + 1}, &Command{Do: []Op{{Act: Declare, Value: Text(typ.Value)}}}); res.Problem != None {
		v.Fatalf("%T is not declared: %d", *new(V), res.Problem)
	}
}

// writeValue executes operations with x as their value.
func writeValue[V any](v versionedReplica, x V, ops ...Op) {
	typ, c := digestOf[V]()
	text, err := c.Append(nil, &x)
	if err != nil {
		v.Fatal(err)
	}
	for i := range ops {
		if ops[i].Act.overwrites() || ops[i].Act == Edit {
			ops[i].Value = Text(text)
		}
	}
	cmd := NewCommand(typ.Digest(), ops...)
	if res := v.Apply(LogPosition{Version: v.Applied().Version + 1}, &cmd); res.Problem != None {
		v.Fatalf("%+v: problem %d", x, res.Problem)
	}
}

// readValue returns the value of the only row, decoded as the version with all fields.
func (v versionedReplica) readValue() string {
	_, c := digestOf[typeABCD]()
	for row := range v.Freeze().Rows() {
		_, from := SplitType(v.Schema().Type(row.New.Type))
		d, err := codec.Resolve(c, from)
		var x typeABCD
		if err == nil {
			err = d.Decode([]byte(row.New.Data), &x)
		}
		if err != nil {
			v.Fatal(err)
		}
		return fmt.Sprint(x)
	}
	return "nothing"
}

// When a program overwrites a row from another version, the fields that its type lacks are preserved, whichever type
// was declared first.
func TestUnknownFieldsArePreserved(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		what string
		kind Kind
		set  Op   // creates the row
		then []Op // overwrite the row
	}{
		{"Put", KindTable, Op{Act: Put}, []Op{{Act: Put}}},
		{"Edit", KindTable, Op{Act: Put}, []Op{{Act: Edit}}},
		{"Delete and Put", KindTable, Op{Act: Put}, []Op{{Act: Delete}, {Act: Put}}},
		{"Replace", KindList, Op{Act: Insert}, []Op{{Act: Replace}}},
		{"Push", KindQueue, Op{Act: Push}, []Op{{Act: Push}}},
		{"SetValue", KindQueue, Op{Act: Push}, []Op{{Act: SetValue}}},
		{"Delete and Push", KindQueue, Op{Act: Push}, []Op{{Act: Delete}, {Act: Push, To: "later"}}},
	} {
		t.Run(test.what, func(t *testing.T) {
			t.Parallel()
			for _, newFirst := range []bool{false, true} {
				v := versionedReplica{t, New(test.kind)}
				if newFirst {
					declareVersion[typeABC](v)
				}
				declareVersion[typeAB](v)
				declareVersion[typeABC](v)
				writeValue(v, typeABC{1, 2, 3}, test.set)
				writeValue(v, typeAB{4, 5}, test.then...)
				if got := v.readValue(); got != "{4 5 3 0}" {
					t.Errorf("a field that was added: %s", got)
				}
				declareVersion[typeABD](v)
				writeValue(v, typeABD{6, 7, 0}, test.then...)
				if got := v.readValue(); got != "{6 7 3 0}" {
					t.Errorf("two versions with different fields: %s", got)
				}
				declareVersion[typeABCD](v)
				writeValue(v, typeABD{6, 7, 8}, test.then...)
				if got := v.readValue(); got != "{6 7 3 8}" {
					t.Errorf("both fields, with a type that has both: %s", got)
				}
				declareVersion[typeA](v)
				writeValue(v, typeA{9}, test.then...)
				if got := v.readValue(); got != "{9 7 3 8}" {
					t.Errorf("a field that was removed: %s", got)
				}
				writeValue(v, typeABCD{}, test.then...)
				if got := v.readValue(); got != "{0 0 0 0}" {
					t.Errorf("a program that knows all fields: %s", got)
				}
			}
		})
	}
}

// An element that a command moves within a list keeps its unknown fields. A different element does not inherit them.
func TestMovedElementsKeepFields(t *testing.T) {
	t.Parallel()
	v := versionedReplica{t, New(KindList)}
	declareVersion[typeAB](v)
	declareVersion[typeABC](v)
	writeValue(v, typeABC{1, 2, 3}, Op{Act: Insert})
	writeValue(v, typeAB{1, 2}, Op{Act: Remove}, Op{Act: Insert})
	if got := v.readValue(); got != "{1 2 3 0}" {
		t.Errorf("moved: %s", got)
	}
	writeValue(v, typeAB{1, 9}, Op{Act: Remove}, Op{Act: Insert})
	if got := v.readValue(); got != "{1 9 0 0}" {
		t.Errorf("replaced: %s", got)
	}
}

// A downgraded command behaves as it did in version 2.
func TestDowngrade(t *testing.T) {
	t.Parallel()
	cmd := NewCommand(1, Op{Act: Put}, Op{Act: Edit, Key: "k", TTL: 7})
	old, ok := cmd.Downgrade()
	if !ok || old.V3 || old.Do[1].Act != Put || old.Do[1].TTL != 7 || cmd.Do[1].Act != Edit {
		t.Errorf("%+v becomes %+v, %v", cmd, old, ok)
	}
	cmd = NewCommand(1, Op{Act: Claim})
	if !cmd.V3 {
		t.Error("a Claim does not set V3")
	} else if _, ok := cmd.Downgrade(); ok {
		t.Error("a Claim was downgraded")
	}
	v := versionedReplica{t, New(KindTable)}
	declareVersion[typeAB](v)
	declareVersion[typeABC](v)
	writeValue(v, typeABC{1, 2, 3}, Op{Act: Put})
	typ, _ := digestOf[typeAB]()
	v.Apply(LogPosition{Version: 9}, &Command{Type: typ.Digest(), Do: []Op{{Act: Put, Value: "\x04\x05"}}})
	if got := v.readValue(); got != "{4 5 0 0}" {
		t.Errorf("after a version 2 command the value is %s", got)
	}
}

// writeRaw executes operations with an arbitrary encoded value, as a program with a faulty codec would.
func writeRaw[V any](v versionedReplica, text string, ops ...Op) Result {
	typ, _ := digestOf[V]()
	for i := range ops {
		ops[i].Value = Text(text)
	}
	cmd := NewCommand(typ.Digest(), ops...)
	return v.Apply(LogPosition{Version: v.Applied().Version + 1}, &cmd)
}

// A malformed value can be overwritten by another version of the type.
func TestMalformedValueIsReplaced(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"", "\x00", "\x01", "\x02"} {
		v := versionedReplica{t, New(KindTable)}
		declareVersion[typeAB](v)
		declareVersion[*typeAB](v)
		writeRaw[*typeAB](v, text, Op{Act: Put})
		writeValue(v, typeAB{2, 3}, Op{Act: Put})
		if got, _ := v.Value(""); got.Data == "" {
			t.Errorf("%q was not replaced", text)
		}
	}
}

type (
	narrow struct{ A uint8 }
	wide   struct {
		A    uint8
		More [70000]uint8
	}
	narrowList struct{ List []narrow }
	wideList   struct{ List []wide }
)

// Fields of a later version are merged into list elements only while the value stays within the size limit.
func TestFieldMergeIsBounded(t *testing.T) {
	v := versionedReplica{t, New(KindTable)}
	declareVersion[narrowList](v)
	declareVersion[wideList](v)
	_, c := digestOf[wideList]()
	one := wideList{List: make([]wide, 1)}
	one.List[0].More[5] = 1
	text, err := c.Append(nil, &one)
	if err != nil {
		t.Fatal(err)
	}
	writeRaw[wideList](v, string(text), Op{Act: Put})
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	writeValue(v, narrowList{make([]narrow, 20000)}, Op{Act: Put})
	runtime.ReadMemStats(&after)
	if took := after.TotalAlloc - before.TotalAlloc; took > 100<<20 {
		t.Errorf("20000 elements allocated %d MiB", took>>20)
	}
}

// A check with an earlier version of the type holds even if its value cannot be converted to the later version, because
// that type is too large to fill in.
func TestCheckAgainstLargerType(t *testing.T) {
	t.Parallel()
	v := versionedReplica{t, New(KindTable)}
	declareVersion[narrow](v)
	declareVersion[wide](v)
	_, c := digestOf[wide]()
	text, err := c.Append(nil, &wide{A: 7})
	if err != nil {
		t.Fatal(err)
	}
	writeRaw[wide](v, string(text), Op{Act: Put})
	typ, _ := digestOf[narrow]()
	seven := Text("\x07")
	res := v.Apply(LogPosition{Version: v.Applied().Version + 1}, &Command{Type: typ.Digest(), If: []Check{{Value: &seven}}, Do: []Op{{Act: Delete}}})
	if res.Problem != None || v.Len() != 0 {
		t.Errorf("problem %d, and %d rows are left", res.Problem, v.Len())
	}
}

// The entries of earlier releases replay as before: their merged values are limited to 2 MiB.
func TestMergedSizeDependsOnFormat(t *testing.T) {
	t.Parallel()
	type before struct{ A string }
	type after struct{ A, B string }
	const size = 1 << 20
	text := strings.Repeat("x", size)
	for format, keeps := range map[Format]bool{Format8: false, Format9: true} {
		v := versionedReplica{t, New(KindTable)}
		v.Apply(LogPosition{Version: 1}, &Command{Format: format})
		declareVersion[before](v)
		declareVersion[after](v)
		writeValue(v, after{B: text}, Op{Act: Put})
		writeValue(v, before{A: text}, Op{Act: Put})
		if row, _ := v.Table().Get(""); (len(row.Value.Data) > 2*size) != keeps {
			t.Errorf("in format %d, the value has %d bytes", format, len(row.Value.Data))
		}
	}
}
