package collection

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// The filter removes job states but not values that look like job states.
func TestStateFilter(t *testing.T) {
	t.Parallel()
	const values = `{"key":"c","value":{"a":1,"state":"failed"}}` + "\n" + `{"key":"d","value":",\"state\":\"failed"}` + "\n"
	const export = `{"key":"a","value":1,"state":"delayed","until":"2106-12-06T22:55:42.729123456Z"}` + "\n" +
		`{"key":"b","value":2,"state":"failed"}` + "\n" + values
	const want = `{"key":"a","value":1}` + "\n" + `{"key":"b","value":2}` + "\n" + values
	for _, in := range []io.Reader{strings.NewReader(export), iotest.OneByteReader(strings.NewReader(export))} {
		var out strings.Builder
		filter := &stateFilter{out: &out}
		if _, err := io.Copy(&lineWriter{each: filter.write}, in); err != nil || out.String() != want || filter.omitted != 2 {
			t.Errorf("omitted %d states and wrote\n%s%v", filter.omitted, &out, err)
		}
	}
}
