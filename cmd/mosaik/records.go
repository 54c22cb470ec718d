package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/collection"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/records"
)

// recordFlags holds the flags with which import reads CSV or JSON records.
type recordFlags struct {
	fields  records.Options
	enabled bool // --records, for a kind without keys
}

func (f *recordFlags) add(cmd *cobra.Command, k *collection.Kind) {
	if k.RecordsFlag == "" {
		return
	}
	cmd.Long = fmt.Sprintf(`%s.

The input is the output of export. With %s, it is CSV with a header row, JSON Lines, or a
JSON array of objects. If the input has an error, nothing is written.`, k.ImportHelp, k.RecordsFlag)
	flags := cmd.Flags()
	flags.StringVar(&f.fields.Encoding, "encoding", "", "`name` of the encoding of records without a byte-order mark, such as windows-1252 (default utf-8)")
	flags.StringVar(&f.fields.Delimiter, "delimiter", "", "`character` between the cells of a CSV file, or \"tab\"; by default the only one that fits the file")
	switch k.Name {
	case "vec":
		flags.BoolVar(&f.enabled, "records", false, "read CSV or JSON records")
	case "set":
		flags.StringVar(&f.fields.Key, "key", "", "read CSV or JSON records, and add the content of this `field`")
		return
	case "queue":
		flags.StringVar(&f.fields.Priority, "priority", "", "`field` of a record that holds the priority; by default the priority is 0")
		fallthrough
	default:
		flags.StringVar(&f.fields.Key, "key", "", "read CSV or JSON records, with the key in this `field`")
	}
	flags.StringVar(&f.fields.Value, "value", "", "`field` of a record that holds the value; by default the value is the record")
	flags.StringArrayVar(&f.fields.Ignore, "ignore", nil, "`field` of a record to leave out of the value; repeatable")
	flags.StringArrayVar(&f.fields.Text, "text", nil, "CSV `column` that holds text, even if it looks like numbers; repeatable")
	flags.StringArrayVar(&f.fields.Number, "number", nil, "CSV `column` that holds numbers, even if they are ambiguous or look like codes; repeatable")
	flags.BoolVar(&f.fields.DecimalComma, "decimal-comma", false, "read the numbers of a CSV file like 1.234,5")
}

// options returns nil if the input is an export.
func (f *recordFlags) options(cmd *cobra.Command, k *collection.Kind) (*records.Options, error) {
	if f.enabled || f.fields.Key != "" {
		return &f.fields, nil
	}
	for _, name := range []string{"value", "priority", "ignore", "text", "number", "decimal-comma", "delimiter", "encoding"} {
		if cmd.Flags().Changed(name) {
			return nil, fmt.Errorf("--%s requires %s", name, k.RecordsFlag)
		}
	}
	return nil, nil
}
