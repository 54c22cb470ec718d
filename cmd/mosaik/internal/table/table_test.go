package table

import "testing"

func TestColumnAlignment(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		table Table
		want  string
	}{
		{Table{Indent: "  "}, "  NAME      BEHIND  NOTE\n  Ångström      12\n  b              -  x\n"},
		{Table{AlignLeft: true}, "NAME      BEHIND  NOTE\nÅngström  12\nb         -       x\n"},
	} {
		c.table.Row("NAME", "BEHIND", "NOTE")
		c.table.Row("Ångström", "12", "")
		c.table.Row("b", "-", "x")
		if got := c.table.String(); got != c.want {
			t.Errorf("got\n%s\nwant\n%s", got, c.want)
		}
	}
}
