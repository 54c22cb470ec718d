package records

import (
	"encoding/json"
	"io"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	"github.com/mosaik-go/mosaik/internal/base/spool"
)

func typeOf[T any]() string {
	c := codec.Must(codec.For[T]())
	return c.Name() + " " + codec.Description(c)
}

type product struct {
	UnitPrice float64
	Stock     uint16
	Active    bool
	Zip       string
	Note      *string
	Tags      []string
	Added     time.Time
}

var (
	jsonMap    = Types{Key: typeOf[string](), Value: jsonvalue.Type}
	stringMap  = Types{Key: typeOf[string](), Value: typeOf[string]()}
	productMap = Types{Key: typeOf[uint64](), Value: typeOf[product]()}
	byID       = Options{Key: "id"}
)

func convert(text string, o Options, types Types) (string, error) {
	t, err := Parse(strings.NewReader(text), o)
	if err != nil {
		return "", err
	}
	defer t.Close()
	var out spool.Buffer
	defer out.Close()
	if err := t.Convert(&out, types); err != nil {
		return "", err
	}
	lines, err := io.ReadAll(out.Reader())
	return strings.TrimSpace(string(lines)), err
}

func inUTF16(text string) string {
	b := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(text)) {
		b = append(b, byte(unit), byte(unit>>8))
	}
	return string(b)
}

// The same table yields the same elements, however it was saved.
func TestFormats(t *testing.T) {
	const want = `{"key":"007","value":{"id":"007","name":"Café, \"Le\"","price":9.5}}` + "\n" +
		`{"key":"9007199254740993","value":{"id":"9007199254740993","name":"Tea","price":1200}}`
	const plain = "id,name,price\n007,\"Café, \"\"Le\"\"\",9.50\n9007199254740993,Tea,1200\n"
	const tabs = "id\tname\tprice\r\n007\t\"Café, \"\"Le\"\"\"\t9.5\r\n9007199254740993\tTea\t1200"
	const first, second = `{"id":"007","name":"Caf\u00e9, \"Le\"","price":9.50}`, `{"price":1.2e3,"id":"9007199254740993","name":"Tea"}`
	for name, text := range map[string]string{
		"plain":           plain,
		"byte-order mark": "\ufeff" + strings.ReplaceAll(plain, "\n", "\r\n"),
		"CR":              strings.ReplaceAll(plain, "\n", "\r"),
		"CR, final LF":    strings.ReplaceAll(plain, "\n", "\r") + "\n",
		"CR, first LF":    "sep=,\n" + strings.ReplaceAll(plain, "\n", "\r"),
		"UTF-16":          inUTF16(tabs),
		"sep line":        "sep=:\r\n" + strings.ReplaceAll(tabs, "\t", ":"),
		"semicolons":      strings.ReplaceAll(tabs, "\t", ";"),
		"empty cells":     "\n,,,,\n" + strings.ReplaceAll(plain, "\n", ",,\n\n") + ",,,,\n",
		"title":           "Prices; all \"shops\n\n" + plain,
		"spaces":          " id , name,price\u00a0\n007 , \"Café, \"\"Le\"\"\", 9.5\n9007199254740993,  Tea ,\"1,200.00\"\n",
		"concatenated":    plain + "\ufeff" + plain,
		"row numbers":     ",id,name,price\n0,007,\"Café, \"\"Le\"\"\",9.5\n1,9007199254740993,Tea,1200.0\n",
		"JSON Lines":      first + "\r\n\r\n" + second,
		"JSON array":      inUTF16("[\n" + first + ",\n" + strings.ReplaceAll(second, ",", ",\n") + "\n]\n"),
	} {
		if got, err := convert(text, Options{Key: " ID"}, jsonMap); err != nil || got != want {
			t.Errorf("%s: got %s, %v", name, got, err)
		}
	}
}

func TestConversions(t *testing.T) {
	for _, c := range []struct {
		text  string
		o     Options
		types Types
		want  string
	}{
		{"id,zip,tel,n,ok,empty\n1,10115,+491,,TRUE,\n2,01067,+492,-.5,,", Options{Key: "id", Ignore: []string{"EMPTY"}}, jsonMap,
			`{"key":"1","value":{"id":"1","n":null,"ok":true,"tel":"+491","zip":"10115"}}` + "\n" + `{"key":"2","value":{"id":"2","n":-0.5,"ok":null,"tel":"+492","zip":"01067"}}`},
		{"id;v\na;1.234,5", Options{Key: "id", Value: "v", DecimalComma: true}, jsonMap, `{"key":"a","value":1234.5}`},
		{"id;v\na;1,10", Options{Key: "id", Value: "v", Text: []string{"V"}}, jsonMap, `{"key":"a","value":"1,10"}`},
		{`{"id":10769150350006150715113082367,"v":null}`, Options{Key: "id", Value: "v"}, jsonMap, `{"key":"10769150350006150715113082367","value":null}`},
		{"id,v\na,\" 1.0\n\"", byID, stringMap, `{"key":"a","value":" 1.0\n"}`},
		{"id,x,y\na,1,b", byID, stringMap, `{"key":"a","value":"{\"id\":\"a\",\"x\":1,\"y\":\"b\"}"}`},
		{"id,n\na,007", byID, Types{Key: typeOf[string](), Value: typeOf[int]()}, `{"key":"a","value":7}`},
		{"ID,Unit Price,stock,ACTIVE,zip,note,tags,added\n18446744073709551615,2.50,3.0,1,123,,\"[\"\"a\"\"]\",", byID, productMap,
			`{"key":18446744073709551615,"value":{"Active":true,"Stock":3,"Tags":["a"],"UnitPrice":2.5,"Zip":"123"}}`},
		{`{"id":"5","unit_price":1,"note":null}`, byID, productMap, `{"key":5,"value":{"UnitPrice":1}}`},
		{"id\nb\nid\nb", byID, Types{Key: typeOf[string]()}, `{"key":"b"}` + "\n" + `{"key":"id"}`},
		{"a;b\n1;x\n1;x", Options{}, Types{Value: jsonvalue.Type}, `{"value":{"a":1,"b":"x"}}` + "\n" + `{"value":{"a":1,"b":"x"}}`},
		{"id,p,v\na,2,x", Options{Key: "id", Priority: "p"}, Types{typeOf[string](), typeOf[int](), typeOf[string]()}, `{"priority":2,"key":"a","value":"x"}`},
		{"id,v\na,x", byID, Types{typeOf[string](), typeOf[int](), typeOf[string]()}, `{"priority":0,"key":"a","value":"x"}`},
		{"id,v\n", byID, jsonMap, ""},
		{"[]", byID, jsonMap, ""},
	} {
		if got, err := convert(c.text, c.o, c.types); err != nil || got != c.want {
			t.Errorf("%q:\n got %s, %v\nwant %s", c.text, got, err, c.want)
		}
	}
}

func TestErrors(t *testing.T) {
	for _, c := range []struct {
		text  string
		types Types
		want  string
	}{
		{"sku;v\na;1", jsonMap, `no column "id"; it has "sku", "v"`},
		{"id,v,v\n", jsonMap, `line 1: columns 2 and 3 are both named "v"`},
		{"id,v\n\na,\"x\ny\"\na,z", jsonMap, `line 5, column "id": the key "a" is already in line 3`},
		{"id,v\n,1", jsonMap, `line 2, column "id": it is missing`},
		{"id,v\n1.23457E+17,1", jsonMap, `line 2, column "id": 1.23457E+17 looks like`},
		{"id,v\na,1,5", jsonMap, `line 2, column 3: "5" is in a column without a name`},
		{"sep=;\nid;v\na", jsonMap, `line 3, column "v": the row ends`},
		{"id;v\na;1\nb;1,500", jsonMap, `line 3, column "v": "1,500" has a comma`},
		{"id,v\na,5\" disk", jsonMap, `line 2, column 4: bare "`},
		{"id,v\na,\"open\nb,1\n", jsonMap, `line 2: a quoted cell`},
		{"id,v\na,caf\xe9", jsonMap, `line 2: the text is not UTF-8`},
		{"PK\x03\x04\x00", jsonMap, `not text`},
		{"{\"id\":1}\n{\"x\":2}", jsonMap, `line 2, field "id": it is missing`},
		{"[{\"id\":1},\n {\"id\":é}]", jsonMap, `line 2, column 8: invalid JSON`},
		{"[{\"id\":1},\n", jsonMap, `truncated`},
		{"{\"id\":1}\n{\"id\":", jsonMap, `line 2: the input is truncated`},
		{`{"id":1,"id":2}`, jsonMap, `line 1: an object has two members`},
		{"```json\n{}\n```", jsonMap, `Markdown`},
		{"// users\n{}", jsonMap, `comment`},
		{`[[1]]`, jsonMap, `must be an object`},
		{"id,stock\n1,2\n2,70000", productMap, `line 3, column "stock": field Stock must be uint16`},
		{"id,stock\n1,many", productMap, `line 2, column "stock": "many" is not a number`},
		{"id,colour\n1,red", productMap, `line 2, column "colour": the values have no such field`},
		{"id,stock\n01,1\n1,2", productMap, `already in line 2`},
		{"id,a,b\n1,2,3", Types{Key: typeOf[string](), Value: typeOf[int]()}, `--value`},
	} {
		if got, err := convert(c.text, byID, c.types); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %s, %v; want %s", c.text, got, err, c.want)
		}
	}
}

func TestWarnings(t *testing.T) {
	for text, want := range map[string]string{
		"id,v\na,1\nb,2":           "",
		"Report\n\nid,v\na,1":      "skipped 2 lines",
		"id,v\na,1\nb,n/a":         `"v" is imported as text, because line 3 has "n/a"`,
		"id,v\na,$1.50\nb,$2":      `"v" is imported as text`,
		"id,v\na,1\nb,2\nTotal:,3": `line 4 starts with "Total:"`,
		"\n":                       "empty",
	} {
		table, err := Parse(strings.NewReader(text), byID)
		if err == nil {
			err = table.Convert(new(spool.Buffer), jsonMap)
		}
		if got := strings.Join(table.Warnings, "; "); err != nil || !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func FuzzConvert(f *testing.F) {
	f.Add("sep=;\nid;stock\n1;\"2\"\n")
	f.Add(`[{"id":1,"tags":["a"]}]`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, types := range []Types{jsonMap, stringMap, productMap} {
			lines, err := convert(text, byID, types)
			for line := range strings.Lines(lines) {
				if err != nil || !json.Valid([]byte(line)) {
					t.Errorf("got %s and %v", line, err)
				}
			}
		}
	})
}

// A record of many small values is not decoded into a tree.
func TestManySmallValues(t *testing.T) {
	text := `{"id":"a","list":[` + strings.Repeat("{},", 50_000) + "{}]}"
	if n := testing.AllocsPerRun(1, func() {
		if _, err := convert(text, byID, jsonMap); err != nil {
			t.Error(err)
		}
	}); n > 1000 {
		t.Errorf("%v allocations", n)
	}
}

// Duplicates are also found if the keys need several passes, and the first conflict is reported.
func TestDuplicatesAmongManyKeys(t *testing.T) {
	var keys keyIndex
	defer keys.entries.Close()
	for i := range keysPerPass + 40 {
		var e element
		if i >= keysPerPass+20 {
			e.Value = []byte("1")
		}
		keys.add(strconv.Itoa(i%keysPerPass), e, i+1)
	}
	d, err := keys.findDuplicates()
	if want := (conflict{keysPerPass + 20, keysPerPass + 21, 21}); err != nil || d.conflict == nil || *d.conflict != want {
		t.Fatalf("got %v, %v; want %v", d.conflict, err, want)
	}
	for i := range keys.count {
		if d.has(i) != (i >= keysPerPass) {
			t.Fatalf("record %d: duplicate is %t", i, d.has(i))
		}
	}
}

func TestMixedLineEnds(t *testing.T) {
	for text, want := range map[string]string{
		"id,v\ra,\"x\n\ny\r\nz\"\r": `"x\n\ny\nz"`,
		"\nid,v\ra,x\r":             `"x"`,
		"id,v\ra,x\n":               `"x"`,
		"id,v\na,\"x\ry\rz\"\n":     `"x\u000dy\u000dz"`,
		"id,v\na,x\ry\n":            `"x\u000dy"`,
		"id,v\na,x\ry\rz\n":         `"x\u000dy\u000dz"`,
		"id,my\rv\na,x\na,x\n":      `"x"`,
		"id\r,v\r\na\r,x\r\n":       `"x"`,
		"id,v\r\r\na,x\r\r\n":       `"x"`,
	} {
		if got, err := convert(text, byID, stringMap); err != nil || got != `{"key":"a","value":`+want+`}` {
			t.Errorf("%q: got %s, %v, want the value %s", text, got, err, want)
		}
	}
	if _, err := convert("sep=,\nid,v\ra,x", byID, stringMap); err == nil || !strings.Contains(err.Error(), "ends with CR") {
		t.Errorf("got %v, want an error about the line ends", err)
	}
}

func TestCRInHeaderWarns(t *testing.T) {
	table, err := Parse(strings.NewReader("id,v\ra\nb,x\nc,y\n"), byID)
	if err != nil {
		t.Fatal(err)
	}
	defer table.Close()
	if len(table.Warnings) != 1 || !strings.Contains(table.Warnings[0], "after a CR") {
		t.Errorf("warnings: %q", table.Warnings)
	}
}
