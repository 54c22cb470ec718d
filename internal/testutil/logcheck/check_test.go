package logcheck

import (
	"slices"
	"strings"
	"testing"
)

func TestCheckDetectsViolations(t *testing.T) {
	final := []Entry{{ID: 11}, {ID: 12, Sequence: 5}}
	valid := []Event{
		{Kind: Appended, ID: 11, Offset: 1}, {Kind: Sequenced, ID: 5}, {Kind: Rejected, ID: 13},
		{Kind: Consumed, ID: 11, Offset: 1}, {Kind: Committed, Offset: 1, At: 3}, {Kind: Consumed, ID: 12, Offset: 2},
		{Kind: AppendedIf, ID: 21, Offset: 1}, {Kind: Kept, ID: 21, Offset: 1}, {Kind: KeptJob, ID: 21, Offset: 1}, {Kind: Full, ID: 22},
		{Kind: Handled, ID: 11, Offset: 1, At: 2}, {Kind: Handled, ID: 12, Offset: 2, At: 3},
	}
	for name, c := range map[string]struct {
		events  []Event
		entries []Entry
		want    string
	}{
		"valid":              {},
		"item handled again": {events: []Event{{Kind: Handled, ID: 11, Offset: 1, At: 9}}},
		"entry lost":         {events: []Event{{Kind: Appended, ID: 14, Offset: 3}}, want: "is missing"},
		"two values":         {events: []Event{{Kind: Tailed, ID: 14, Offset: 1}}, want: "is missing"},
		"entry doubled":      {entries: []Entry{{ID: 11}}, want: "duplicate"},
		"sequence doubled":   {entries: []Entry{{ID: 14, Sequence: 5}}, want: "duplicate"},
		"sequence lost":      {events: []Event{{Kind: Sequenced, ID: 6}}, want: "is missing"},
		"rejected":           {events: []Event{{Kind: Rejected, ID: 11}}, want: "is visible"},
		"step back":          {events: []Event{{Kind: Tailed, ID: 12, Offset: 2}, {Kind: Tailed, ID: 11, Offset: 1}}, want: "offset 1 after 2"},
		"cursor skips":       {entries: []Entry{{ID: 14}}, want: "never consumed"},
		"workers skip":       {entries: []Entry{{ID: 14}}, want: "never handled"},
		"cursor steps back":  {events: []Event{{Kind: Consumed, ID: 11, Offset: 1, Reader: 1, Since: 4}}, want: "stepped back"},
		"two active readers": {events: []Event{{Kind: Committed, Offset: 1}}, want: "committed twice"},
		"output lost":        {entries: []Entry{{ID: 14, HasOutput: true}}, want: "0 outputs for 1 inputs"},
		"output doubled":     {entries: []Entry{{ID: 14, HasOutput: true}, {ID: 15, Input: 3}, {ID: 16, Input: 3}}, want: "2 outputs for 1 inputs"},
		"two winners":        {events: []Event{{Kind: AppendedIf, ID: 23, Offset: 1}}, want: "has two entries"},
		"full but applied":   {events: []Event{{Kind: Kept, ID: 22, Offset: 2}}, want: "is visible"},
		"unread removed":     {events: []Event{{Kind: AppendedIf, ID: 23, Offset: 2}}, want: "was not kept"},
		"key out of order":   {events: []Event{{Kind: Handled, ID: 12, Offset: 2, At: 1}}, want: "overtook"},
	} {
		got := strings.Join(Check(slices.Concat(valid, c.events), slices.Concat(final, c.entries)), "; ")
		if c.want == "" && got != "" || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
