package records

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	"github.com/mosaik-go/mosaik/internal/base/spool"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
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
		{"id;v\na;1.500", Options{Key: "id", Value: "v", DecimalComma: true}, jsonMap, `{"key":"a","value":1500}`},
		{"id;v\na;1.500", Options{Key: "id", Value: "v", Number: []string{"V"}}, Types{Key: typeOf[string](), Value: typeOf[float64]()}, `{"key":"a","value":1.5}`},
		{"id,v\na,caf\xe9 \x80", Options{Key: "id", Encoding: "cp1252"}, stringMap, `{"key":"a","value":"café €"}`},
		{"\ufeffid,v\na,café", Options{Key: "id", Encoding: "latin1"}, stringMap, `{"key":"a","value":"café"}`},
		{inUTF16("id\tv\na\té")[2:], Options{Key: "id", Encoding: "utf-16le", Delimiter: "tab"}, stringMap, `{"key":"a","value":"é"}`},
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
		{"id,v\n1,Meier, Ann\n", jsonMap, `line 2, column 3: "Ann" is in a column without a name`},
		{"id,v\n\"1\",Meier, Ann\n", jsonMap, `line 2, column 3: "Ann" is in a column without a name`},
		{"\"id\",\"v\"\n1,Meier, Ann\n", jsonMap, `line 2, column 3: "Ann" is in a column without a name`},
		{"id\tv\tn\na\t\"Weird Al\t1\nb\tplain\t2\nc\tvinyl 12\"\t3\n", jsonMap, `line 2: a quoted cell spans complete rows`},
		{"\"id\"\t\"x\"\t\"y\"\n\"1\"\t\"a\"\t5\t\n", jsonMap, `line 2 has one more cell than the header`},
		{" id | v\n----+---\n a  | 1\n", jsonMap, `line 2 has only dashes`},
		{"id,v\n--,-\na,1\n", jsonMap, `line 2 has only dashes`},
		{"|id|v|\n|---|:--|\n|a|1|\n", jsonMap, `line 2 has only dashes`},
		{"id,v\n# note\na,1\n", jsonMap, `line 2, column "v": the row ends after 1 of 2 columns, and may be a comment`},
		{"id,v\na,1.234.567\n", jsonMap, `"1.234.567" has several points`},
		{"id\nMeier, Ann", jsonMap, `--delimiter`},
		{"sep=;\nid;v\na", jsonMap, `line 3, column "v": the row ends after 1 of 2 columns, and the input may be truncated`},
		{"id,v\na;1\nb,2\n", jsonMap, `line 2, column "v": the row ends after 1 of 2 columns, and may have another delimiter`},
		{"id|v\na|1\n(1 row)\n\n", jsonMap, `line 3, column "v": the row ends after 1 of 2 columns, and may be a note`},
		{"id,v\na,x\ry\n", jsonMap, `line 2: some lines end with a carriage return (CR) alone`},
		{"id,v\ra,x\ny\r", jsonMap, `line 2: some lines end with a carriage return (CR) alone`},
		{"id,v\ra,1\r,x\r", jsonMap, `line 3, column "id": it is missing`},
		{"id,v\ra,1\rb,caf\xe9", jsonMap, `line 3 has a NUL byte or is not UTF-8`},
		{"code,language\nde,German\nid,Indonesian\nit,Italian\n", jsonMap, `line 3 has "id", but may be a row below the header in line 1`},
		{"code;tags\na;en,id,fr\n", jsonMap, `line 2 has "id", but may be a row below the header in line 1`},
		{"\"code\"\t\"name\"\n\"1\"\t\"id\"\t\"Indonesian\"\n", jsonMap, `may be a row below the header`},
		{"id,icd9\na,250.00\nb,401.9\nc,250.0\n", jsonMap, `line 4, column "icd9": the cell differs from that in line 2, but both would become the same number`},
		{"id,n,v\na,1.0,2.50\nb,2.5,2.5\n", jsonMap, `line 3, column "v": the cell differs from that in line 2`},
		{"id,ean\na,4.00638E+12\nb,4E+12\n", jsonMap, `line 2, column "ean": "4.00638E+12" may be a long number`},
		{"id,v\na,4.00638E+12\nb,-4.00638E+12\n", jsonMap, `line 2, column "v": "4.00638E+12" may be a long number`},
		{"id;v\na;1\nb;1,500", jsonMap, `line 3, column "v": "1,500" is ambiguous`},
		{"id;v\na;1\nb;1,5", jsonMap, `line 3, column "v": "1,5" has a comma; use --decimal-comma`},
		{"id;unit price\n1;2\n2;1.500", productMap, `line 3, column "unit price": "1.500" is ambiguous`},
		{"id,v\na,\"5\" disk\"\nb,1", jsonMap, `line 2: a quoted cell`},
		{"id,v\na,\"open\nb,\"x\"\n", jsonMap, `line 2: a quoted cell does not end properly in line 3`},
		{"id,v\na,\"open\nb,1\n", jsonMap, `line 2: a quoted cell`},
		{"id,v\na,caf\xe9", jsonMap, `line 2 has a NUL byte or is not UTF-8; save the file as UTF-8 ("CSV UTF-8" in Excel), or name its encoding with --encoding`},
		{"PK\x03\x04\x00", jsonMap, `NUL byte`},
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
		",id\n3,a":                 "skipped the first column",
		"id,v\na,1\nb\nc\n":        "added empty cells to the end of 2 rows, starting in line 3",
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
		keys.add([]byte(strconv.Itoa(i%keysPerPass)), e, i+1)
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

func TestCarriageReturns(t *testing.T) {
	for text, want := range map[string]string{
		"id,v\r\na,\"x\n\ny\r\nz\"\r\n": `"x\n\ny\u000d\nz"`,
		"id,v\na,\"x\ry\rz\"\n":         `"x\u000dy\u000dz"`,
		"id,v\r\r\na,x\r\r\n":           `"x"`,
		"id,v\na,\"x\"\r":               `"x"`,
	} {
		if got, err := convert(text, byID, stringMap); err != nil || got != `{"key":"a","value":`+want+`}` {
			t.Errorf("%q: got %s, %v, want the value %s", text, got, err, want)
		}
	}
	for _, text := range []string{"id,v\ra,x\r", "\nid,v\ra,x\n", "sep=,\rid,v\ra,x", "id,v,\ra,x,\r", "Title\r\rid,\"v\"\ra,\"x\"\r\ufeff\"id\",v\r"} {
		if got, err := convert(text, byID, stringMap); err != nil || got != `{"key":"a","value":"x"}` {
			t.Errorf("%q: got %s, %v", text, got, err)
		}
	}
}

// firstValue returns the first element of a list of JSON values.
func firstValue(text string, o Options) (string, error) {
	lines, err := convert(text, o, Types{Value: jsonvalue.Type})
	first, _, _ := strings.Cut(lines, "\n")
	return strings.TrimSuffix(strings.TrimPrefix(first, `{"value":`), "}"), err
}

// A file with several meanings is rejected, and the flag in the error selects one.
func TestAmbiguousFiles(t *testing.T) {
	column := []string{"v"}
	for _, c := range []struct {
		text, flag string
		o          Options
		want       string
	}{
		{"k;v\r\nA;1.500\r\nB;12.000\r\nC;250\r\n", "--decimal-comma", Options{DecimalComma: true}, `{"k":"A","v":1500}`},
		{"k\tv\nA\t1.500\n", `--number "v"`, Options{Number: column}, `{"k":"A","v":1.5}`},
		{"k,v\nA,1.20\nB,1.2\n", `--text "v"`, Options{Text: column}, `{"k":"A","v":"1.20"}`},
		{"k,v\nA,128.10\nB,128.1\n", `--text "v"`, Options{Text: column}, `{"k":"A","v":"128.10"}`},
		{"k,v\nA,3.1\nB,3.10\n", `--number "v"`, Options{Number: column}, `{"k":"A","v":3.1}`},
		{"k,v\nA,\"101,102\"\nB,205\n", `--text "v"`, Options{Text: column}, `{"k":"A","v":"101,102"}`},
		{"k\tv\nA\t1.234\nB\t812\n", "--decimal-comma", Options{DecimalComma: true}, `{"k":"A","v":1234}`},
		{"k;v;release\nA;1.234;2.1\n", `--number "v"`, Options{Number: column}, `{"k":"A","release":2.1,"v":1.234}`},
		{"k\tv\nA\t\"x\ny\tz\"\n", "--delimiter tab", Options{Delimiter: "tab"}, `{"k":"A","v":"x\ny\u0009z"}`},
		{"k,2026\nA,1\n", "add a header", Options{Number: []string{"2026"}}, `{"2026":1,"k":"A"}`},
		{"k,v,note\nA,1\n", "may be a title", Options{Number: column}, `{"k":"A","note":"","v":1}`},
		{"k,v\nA,\"1,500\"\n", `--number "v"`, Options{Number: column}, `{"k":"A","v":1500}`},
		{"k,v\nA,4.00638E+12\n", `--number "v"`, Options{Number: column}, `{"k":"A","v":4006380000000}`},
		{"k, l;v\nMeier, Ann;Bonn\nLee;Ulm, Donau\n", "--delimiter", Options{Delimiter: ";"}, `{"k, l":"Meier, Ann","v":"Bonn"}`},
		{"k;v, EUR\r\nTee;9,50\r\n", "--delimiter", Options{Delimiter: ";", DecimalComma: true}, `{"k":"Tee","v, EUR":9.5}`},
		{"k;v, EUR;note\nTee;9,50\nMilch;1,20;neu\n", "--delimiter", Options{Delimiter: ";", DecimalComma: true}, `{"k":"Tee","note":"","v, EUR":9.5}`},
		{"k;v, EUR;2026\nTee;9,50;3\n", "--delimiter", Options{Number: []string{"2026"}, DecimalComma: true}, `{"2026":3,"k":"Tee","v, EUR":9.5}`},
		{"\"a\"\n\"b\"\n\"c\"\n", "--delimiter", Options{Delimiter: ","}, `{"a":"b"}`},
		{"Prices\nk;v\nA;1\n", "remove the lines above", Options{Value: "v"}, `1`},
		{"k,v\nA,caf\xe9\n", "--encoding", Options{Encoding: "windows-1252"}, `{"k":"A","v":"café"}`},
	} {
		if got, err := firstValue(c.text, Options{}); err == nil || !strings.Contains(err.Error(), c.flag) {
			t.Errorf("%q: got %s, %v; want an error with %s", c.text, got, err, c.flag)
		}
		if got, err := firstValue(c.text, c.o); err != nil || got != c.want {
			t.Errorf("%q with %s: got %s, %v; want %s", c.text, c.flag, got, err, c.want)
		}
	}
	if got, err := firstValue("k;v\nA;101,102,103\n", Options{DecimalComma: true}); !strings.Contains(fmt.Sprint(err), "several commas") {
		t.Errorf("a list with --decimal-comma: got %s, %v", got, err)
	}
	if got, err := firstValue("k;v\nA;192.168.100.200\n", Options{DecimalComma: true}); got != `{"k":"A","v":"192.168.100.200"}` {
		t.Errorf("an address with --decimal-comma: got %s, %v", got, err)
	}
	if got, err := firstValue("[id]\r\nA\r\n", Options{Value: "[id]"}); err != nil || got != `"A"` {
		t.Errorf("one column in brackets: got %s, %v", got, err)
	}
	if got, err := firstValue("v\n1.500\n", Options{Value: "v"}); !strings.Contains(fmt.Sprint(err), "--decimal-comma") {
		t.Errorf("one column, whose delimiter does not show the notation: got %s, %v", got, err)
	}
	for _, delimiter := range []string{"\n", "\r", `"`, ",,"} {
		if got, err := firstValue("a\nb\n", Options{Delimiter: delimiter}); !strings.Contains(fmt.Sprint(err), "--delimiter:") {
			t.Errorf("the delimiter %q: got %s, %v", delimiter, got, err)
		}
	}
	for _, o := range []Options{{Encoding: "utf-8"}, {Encoding: "shift_jis"}, {Encoding: "ansi"}} {
		if got, err := firstValue("k,v\nA,caf\xe9\n", o); err == nil || !strings.Contains(err.Error(), "--encoding") {
			t.Errorf("%s: got %s, %v", o.Encoding, got, err)
		}
	}
}

func TestOrdinaryFiles(t *testing.T) {
	for text, want := range map[string]string{
		"#,Name,Weight [kg]\n1,Tea,2\n":                                `{"#":1,"Name":"Tea","Weight [kg]":2}`,
		"[Order ID],[Name]\n1,Tea\n":                                   `{"[Name]":"Tea","[Order ID]":1}`,
		"id\ttitle\n1\t12\" pizza\n2\t16\" pizza\n":                    `{"id":1,"title":"12\" pizza"}`,
		",sku,n\n3,A,1\n7,B,2\n":                                       `{"n":1,"sku":"A"}`,
		"\ufeff{\"sku\":\"A\"}\n\ufeff{\"sku\":\"B\"}\n":               `{"sku":"A"}`,
		"\ufeff\"k\",\"n\"\n\"A\",1\n\ufeff\"k\",\"n\"\n\"B\",2\n\x1a": `{"k":"A","n":1}`,
		"\"zip\",\"n\"\n\"10115\",2\n":                                 `{"n":2,"zip":"10115"}`,
		"\"k\",\"n\"\n\"A\",\"2\"\n":                                   `{"k":"A","n":2}`,
		"n,v\n1,\"1,200.50\"\n":                                        `{"n":1,"v":1200.5}`,
		"k,v\nA,1.500\n":                                               `{"k":"A","v":1.5}`,
		"k;v\nA;1.500\nB;0.125\n":                                      `{"k":"A","v":1.5}`,
		"k,v\nA,9.50\nB,12\nC,3.25\n":                                  `{"k":"A","v":9.5}`,
		"k,v\nA,9.25E+00\n":                                            `{"k":"A","v":9.25}`,
		"k,v\nA,1.0\nB,2.25\n":                                         `{"k":"A","v":1}`,
		"\"n\",\"v\"\n\"3\",\"1,200.50\"\n":                            `{"n":3,"v":1200.5}`,
		"\"zip\",\"n\"\n\"10115\",2\n\"20095\",NA\n":                   `{"n":"2","zip":"10115"}`,
		"k,v\nA,52.5200\nB,48.137\n":                                   `{"k":"A","v":52.52}`,
		"k,v\nA,192.168.100.200\nB,10.100.100.101\n":                   `{"k":"A","v":"192.168.100.200"}`,
		"\t\"id\"\t\"y\"\n\"1\"\t\"a\"\t\n":                            `{"id":"a","y":""}`,
		"\"id\"\t\"y\"\t\n\"1\"\t\"a\"\t\n":                            `{"id":1,"y":"a"}`,
		"k;v, EUR\nA;9\n":                                              `{"k":"A","v, EUR":9}`,
	} {
		if got, err := firstValue(text, Options{}); err != nil || got != want {
			t.Errorf("%q: got %s, %v; want %s", text, got, err, want)
		}
	}
}

// Marks are removed and lines are counted in all parts of a large file.
func TestLargeConcatenation(t *testing.T) {
	const lines = 2 * bufferSize / 13
	text := strings.Repeat("\ufeff{\"id\":12}\n", lines)
	if _, err := convert(text, byID, jsonMap); err != nil {
		t.Error(err)
	}
	if _, err := convert(text+"\xe9", byID, jsonMap); !strings.HasPrefix(fmt.Sprint(err), fmt.Sprintf("line %d ", lines+1)) {
		t.Errorf("got %v, want an error in line %d", err, lines+1)
	}
}

// The limits apply to each record, and not to the file.
func TestRecordLimits(t *testing.T) {
	tier.Need(t, tier.CI, "it parses 70 MiB")
	large := strings.Repeat("x", maxRecordBytes)
	half := large[:maxRecordBytes/2]
	for text, want := range map[string]string{
		"id,v\n\na,\"" + strings.Repeat("b,123\n", maxRecordBytes/5): "line 3: the record is larger than 8 MiB",
		"{\"id\":1}\n{\"id\":\"" + large + "\"}":                     "line 2: the record is larger than 8 MiB",
		"[\n{\"id\":\"" + large + "\"}]":                             "line 2: the record is larger than 8 MiB",
		"id" + strings.Repeat(",c", maxColumns):                      "line 1 has more than 16384 columns",
		"id,v\na" + strings.Repeat(",", 8_000_000):                   "line 2 has more than 16384 columns",
		"id,v\na," + half + "\nb," + half + "\nc,x":                  "<nil>",
		strings.Repeat("{\"id\":\""+half+"\"}\n", 3):                 "<nil>",
	} {
		table, err := Parse(strings.NewReader(text), byID)
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.20q: got %v, want %s", text, err, want)
		}
		if err == nil {
			table.Close()
		}
	}
}
