package records

import (
	"encoding/json"
	"fmt"
	"io"
	"math/big"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	"github.com/mosaik-go/mosaik/internal/base/spool"
)

// importField imports a file by its column id, and returns the JSON of one field of each record and the summary.
func importField(text string, o Options, field string) (values []string, summary string, err error) {
	o.Key = "id"
	t, err := Parse(strings.NewReader(text), o)
	if err != nil {
		return nil, "", err
	}
	defer t.Close()
	var out spool.Buffer
	defer out.Close()
	err = t.Convert(&out, jsonMap)
	for in := json.NewDecoder(out.Reader()); err == nil; {
		var e struct{ Value map[string]json.RawMessage }
		if err = in.Decode(&e); err == nil {
			values = append(values, string(e.Value[field]))
		}
	}
	if err != io.EOF {
		return nil, "", err
	}
	return values, strings.Join(t.Summary, "\n"), nil
}

func quoteIfNeeded(cell, delimiter string) string {
	if strings.ContainsAny(cell, delimiter+"\"\r\n") || strings.TrimSpace(cell) != cell {
		return `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
	}
	return cell
}

// columnFile returns a file with the columns id and v.
func columnFile(delimiter string, cells ...string) string {
	text := "id" + delimiter + "v\n"
	for i, cell := range cells {
		text += fmt.Sprintf("r%d%s%s\n", i, delimiter, quoteIfNeeded(cell, delimiter))
	}
	return text
}

var delimiters = rapid.SampledFrom(strings.Split(commonDelimiters, ""))

// Unless a column is rejected, each cell keeps its text or its value, different cells stay different, and the summary shows the
// first number that loses its spelling.
func TestNumbersKeepTheirValue(t *testing.T) {
	// Few digits make equal values likely.
	number := rapid.StringMatching(`-?([01]|12|1,200|1,200,000|1 200|9007199254740993)(\.[05]{1,3}|\.12345678901234567891|\.20E[-+](02|12))?`)
	rapid.Check(t, func(t *rapid.T) {
		cells, o := rapid.SliceOfN(number, 1, 6).Draw(t, "cells"), Options{DecimalComma: rapid.Bool().Draw(t, "decimal comma")}
		var values []*big.Rat
		for i, cell := range cells {
			value, _ := new(big.Rat).SetString(strings.NewReplacer(",", "", " ", "").Replace(cell))
			values = append(values, value)
			if o.DecimalComma {
				cells[i] = strings.NewReplacer(",", ".", ".", ",").Replace(cell)
			}
		}
		text := columnFile(delimiters.Draw(t, "delimiter"), cells...)
		got, summary, err := importField(text, o, "v")
		if err != nil {
			if !strings.Contains(err.Error(), `--text "v"`) {
				t.Fatalf("the error has no remedy: %v", err)
			}
			o.Text = []string{"v"}
			got, summary, err = importField(text, o, "v")
		}
		if err != nil || len(got) != len(cells) {
			t.Fatalf("got %q, %v", got, err)
		}
		shown := false
		for i, cell := range cells {
			value, isNumber := new(big.Rat).SetString(got[i])
			switch {
			case cells[slices.Index(got, got[i])] != cell:
				t.Fatalf("different cells have become %s", got[i])
			case !isNumber && got[i] != `"`+cell+`"`, isNumber && value.Cmp(values[i]) != 0:
				t.Fatalf("%s has become %s", cell, got[i])
			case isNumber != strings.Contains(summary, `column "v": number`):
				t.Fatalf("the summary for %s is %s", got[i], summary)
			case isNumber && got[i] != cell && !shown:
				shown = true
				if !strings.Contains(summary, fmt.Sprintf(`%q in line %d becomes %s, unless you pass --text "v"`, cell, i+2, got[i])) {
					t.Fatalf("%s has become %s, and the summary is %s", cell, got[i], summary)
				}
			}
		}
	})
}

// Each row is imported with its cells, whatever the delimiter, the line ends and the title are, and whether or not rows omit
// their empty last cells. If the header lacks the key, the file is rejected, even if a row has a cell with its name. TSV that
// can also be read without quoting needs --delimiter.
func TestEveryRowIsImported(t *testing.T) {
	cell := rapid.OneOf(rapid.SampledFrom([]string{"", "id"}), rapid.StringMatching("[aé,;\t|\" \r\n]{0,4}"))
	rapid.Check(t, func(t *rapid.T) {
		delimiter, end := delimiters.Draw(t, "delimiter"), rapid.SampledFrom([]string{"\n", "\r\n", "\r"}).Draw(t, "line end")
		header := []string{rapid.SampledFrom([]string{"id", "id", "code"}).Draw(t, "key"), "u", "v"}
		text := rapid.SampledFrom([]string{"", "Report" + end, "Shop" + delimiter + "North" + end + end}).Draw(t, "title")
		text += strings.Join(header, delimiter) + end
		rows := rapid.SliceOfN(rapid.SliceOfN(cell, 2, 2), 1, 5).Draw(t, "rows")
		for i, r := range rows {
			line := strings.Join([]string{fmt.Sprint("r", i), quoteIfNeeded(r[0], delimiter), quoteIfNeeded(r[1], delimiter)}, delimiter)
			if rapid.Bool().Draw(t, "short") {
				line = strings.TrimRight(line, delimiter)
			}
			text += line + end
		}
		for column, field := range header[1:] {
			got, _, err := importField(text, Options{}, field)
			if delimiter == "\t" && strings.Contains(fmt.Sprint(err), "spans complete rows") {
				got, _, err = importField(text, Options{Delimiter: "tab"}, field)
			}
			if header[0] != "id" && err != nil {
				continue
			}
			same := slices.EqualFunc(got, rows, func(value string, r []string) bool { return jsonvalue.Raw(value).Text() == r[column] })
			if header[0] != "id" || err != nil || !same {
				t.Fatalf("%q: got %q, %v", text, got, err)
			}
		}
	})
}

// Numbers that may be codes are converted, and the summary says how.
func TestSummary(t *testing.T) {
	for cells, want := range map[string]string{
		"1.20 1.21 1.22":  `number; "1.20" in line 2 becomes 1.2, unless you pass --text "v"`,
		"22.04 24.10":     `number; "24.10" in line 3 becomes 24.1, unless you pass --text "v"`,
		"2026.01 2026.10": `number; "2026.10" in line 3 becomes 2026.1, unless you pass --text "v"`,
		"101,102,103 205": `number; "101,102,103" in line 2 becomes 101102103, unless you pass --text "v"`,
		"1.500 12.000": `number; "1.500" in line 2 becomes 1.5, unless you pass --text "v"; ` +
			`the point in "1.500" is a decimal point, unless you pass --decimal-comma`,
		"1.5 2":      "number",
		"007 1.50":   "string",
		"TRUE false": "boolean",
	} {
		_, got, err := importField(columnFile(",", strings.Fields(cells)...), Options{}, "v")
		want = "column \"id\": string\ncolumn \"v\": " + want
		if err != nil || got != want {
			t.Errorf("%s: got %s, %v; want %s", cells, got, err, want)
		}
	}
}

func TestFilesOfCommonTools(t *testing.T) {
	for name, c := range map[string]struct {
		text        string
		o           Options
		field, want string
	}{
		"prices typed by hand":                       {"id,price\nr0,9.50\nr1,12.5\nr2,3\n", Options{}, "price", "[9.5,12.5,3]"},
		"rainfall with a padded zero":                {"id,inches\nr0,1.30\nr1,0.0\nr2,0.07\n", Options{}, "inches", "[1.3,0,0.07]"},
		"prices with two places":                     {"id,price\nr0,9.50\nr1,12.50\nr2,3.00\n", Options{}, "price", "[9.5,12.5,3]"},
		"prices from pandas":                         {"id,price\nr0,9.5\nr1,12.25\nr2,10.0\n", Options{}, "price", "[9.5,12.25,10]"},
		"PostgreSQL numeric":                         {"id,weight\nr0,2.5\nr1,0.750\nr2,1.25\n", Options{}, "weight", "[2.5,0.75,1.25]"},
		"exchange rates":                             {"id,rate\nr0,1.0850\nr1,0.86\nr2,162.30\nr3,7.5\n", Options{}, "rate", "[1.085,0.86,162.3,7.5]"},
		"Excel, amounts with cents":                  {"id,amount\nr0,\"1,234.50\"\nr1,80.00\n", Options{}, "amount", "[1234.5,80]"},
		"Excel, populations":                         {"id,people\nr0,\"8,336,817\"\nr1,\"652,503\"\nr2,812\n", Options{}, "people", "[8336817,652503,812]"},
		"Excel, amounts with and without cents":      {"id,amount\nr0,\"1,234.50\"\nr1,\"2,000\"\nr2,80.25\n", Options{}, "amount", "[1234.5,2000,80.25]"},
		"Excel, measurements in scientific notation": {"id,hz\nr0,2.45E+09\nr1,1.20E-03\n", Options{}, "hz", "[2450000000,0.0012]"},
		"Python floats":                              {"id,p\nr0,1e-05\nr1,2.5e+16\nr2,0.1\n", Options{}, "p", "[1e-05,25000000000000000,0.1]"},
		"TSV with three places":                      {"id\tms\nr0\t12.345\nr1\t7.891\nr2\t103.002\n", Options{}, "ms", "[12.345,7.891,103.002]"},
		"TSV with three places, one below 1":         {"id\tms\nr0\t12.345\nr1\t0.891\n", Options{}, "ms", "[12.345,0.891]"},
		"TSV whose other column has a decimal point": {"id\tms\tload\nr0\t12.345\t0.5\nr1\t7.891\t0.25\n", Options{}, "ms", "[12.345,7.891]"},
		"sqlite3 -header":                            {"id|kg\nr0|1.125\nr1|2.375\n", Options{}, "kg", "[1.125,2.375]"},
		"coordinates":                                {"id,lat\nr0,52.5200\nr1,48.85\nr2,-33.8688\n", Options{}, "lat", "[52.52,48.85,-33.8688]"},
		"German Excel":                               {"id;Preis\nr0;1.234,50\nr1;9,90\n", Options{DecimalComma: true}, "Preis", "[1234.5,9.9]"},
		"French Excel":                               {"id;prix\nr0;1\u202f234,50\nr1;2\u202f000\n", Options{DecimalComma: true}, "prix", "[1234.5,2000]"},
		"French, typed by hand":                      {"id;prix\nr0;1 234,50\nr1;2 000\nr2;9,90\n", Options{DecimalComma: true}, "prix", "[1234.5,2000,9.9]"},
		"Swiss amounts":                              {"id;chf\nr0;1'234.50\nr1;20.05\n", Options{}, "chf", "[1234.5,20.05]"},
		"PowerShell Export-Csv":                      {"#TYPE System.Object\r\n\"id\",\"n\"\r\n\"r0\",\"5\"\r\n\"r1\",\"7\"\r\n", Options{}, "n", "[5,7]"},
		"R write.csv":                                {"\"\",\"id\",\"n\"\n\"1\",\"r0\",5\n\"2\",\"r1\",7\n", Options{}, "n", "[5,7]"},
		"R write.table":                              {"\"id\"\t\"n\"\n\"1\"\t\"r0\"\t5\n\"2\"\t\"r1\"\t7\n", Options{}, "n", "[5,7]"},
		"Excel, rows without their empty last cells": {"id,name,note\nr0,Tea,new\nr1,Milk\n", Options{}, "name", `["Tea","Milk"]`},
		"a delimiter at the end of each line":        {"id;n;\nr0;1;\nr1;2;\n", Options{}, "n", "[1,2]"},
		"aligned columns":                            {"id , name      , n\nr0 , \"Tea, hot\" , 1\n", Options{}, "name", `["Tea, hot"]`},
		"TSV with a quote at the start of a cell":    {"id\ttitle\nr0\t\"Heroes\" (live)\nr1\tLow\n", Options{}, "title", `["\"Heroes\" (live)","Low"]`},
		"a comment above the header":                 {"# exported 2027-01-09\nid,n\nr0,1\n", Options{}, "n", "[1]"},
		"Excel, Unicode text":                        {inUTF16("id\tname\r\nr0\tZoë\r\n"), Options{}, "name", `["Zoë"]`},
		"Shift JIS":                                  {"id,name\r\nr0,\x95\\\x8e\xa6\r\n", Options{Encoding: "shift_jis"}, "name", `["表示"]`},
		"Windows-1252 by its Python name":            {"id,name\r\nr0,Zo\xeb \x80\r\n", Options{Encoding: "cp1252"}, "name", `["Zoë €"]`},
		"UTF-8 with a replacement character, named":  {"id,name\nr0,a\ufffdb\n", Options{Encoding: "utf-8"}, "name", `["a�b"]`},
		"identifiers of 19 digits":                   {"id,tweet\nr0,1745000000000000001\nr1,1745000000000000003\n", Options{}, "tweet", "[1745000000000000001,1745000000000000003]"},
		"short commit hashes":                        {"id,commit\nr0,1fc64b2\nr1,1234e56\n", Options{}, "commit", `["1fc64b2","1234e56"]`},
		"postal codes":                               {"id,zip\nr0,01067\nr1,10115\n", Options{}, "zip", `["01067","10115"]`},
		"country codes":                              {"id,country\nr0,NO\nr1,NA\n", Options{}, "country", `["NO","NA"]`},
		"JSON in cells":                              {"id,tags\nr0,\"[\"\"a\"\",\"\"b\"\"]\"\nr1,[]\n", Options{}, "tags", `["[\"a\",\"b\"]","[]"]`},
		"pandas JSON Lines":                          {"{\"id\":\"r0\",\"u\":\"a\\/b\",\"t\":1767225600000}\n{\"id\":\"r1\",\"u\":null,\"t\":1.0}\n", Options{}, "u", `["a/b",null]`},
		"jq output":                                  {"{\n  \"id\": \"r0\",\n  \"n\": 1e3\n}\n{\n  \"id\": \"r1\",\n  \"n\": 2\n}\n", Options{}, "n", "[1000,2]"},
		"pages of an API":                            {"[{\"id\":\"r0\",\"n\":1}]\n[{\"id\":\"r1\",\"n\":2}]\n", Options{}, "n", "[1,2]"},
		"mongoexport":                                {"{\"_id\":{\"$oid\":\"65a1\"},\"id\":\"r0\",\"n\":{\"$numberLong\":\"5\"}}\n", Options{}, "n", `[{"$numberLong":"5"}]`},
		"emoji as surrogates":                        {"{\"id\":\"r0\",\"s\":\"\\ud83d\\ude00\u2028\"}\r\n", Options{}, "s", "[\"😀\u2028\"]"},
	} {
		values, _, err := importField(c.text, c.o, c.field)
		if got := "[" + strings.Join(values, ",") + "]"; err != nil || !jsonvalue.Equal(got, c.want) {
			t.Errorf("%s: got %s, %v; want %s", name, got, err, c.want)
		}
	}
}
