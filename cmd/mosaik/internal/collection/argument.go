package collection

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// parseArgs converts the arguments of a subcommand to JSON according to the collection's types. use names the arguments
// as in a usage line. List positions are returned unchanged.
func parseArgs(s collections.Status, use string, args []string) (out []string, err error) {
	names := strings.Fields(use)
	for i, arg := range args {
		name, typ := strings.Trim(names[i], "[]"), ""
		switch name {
		case "KEY", "ELEMENT":
			typ = s.Keys
		case "PRIORITY":
			typ = s.Priorities
		case "VALUE":
			typ = s.Values[0]
		default:
			out = append(out, arg)
			continue
		}
		t, err := parseArg(typ, arg)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		out = append(out, string(t))
	}
	return out, nil
}

// parseArg converts one argument to JSON. If typ is a string or bytes, an unquoted argument is used literally. For
// JSON values, an argument that starts like an object, an array or a string is always JSON.
func parseArg(typ, arg string) (text, error) {
	if typ == jsonvalue.Type && arg != "" && !jsonvalue.IsPlainText(arg) {
		return text(arg), nil
	}
	if json.Valid([]byte(arg)) && (strings.HasPrefix(arg, `"`) || !isText(typ)) {
		return text(arg), nil
	}
	return quote(typ, arg)
}

// isText reports whether typ is a string or bytes.
func isText(typ string) bool {
	typ = jsoncollection.TypeDescription(typ)
	return typ == "string" || typ == "[]u8"
}

// quote converts literal text to a JSON string, which is Base64 if typ is bytes.
func quote(typ, arg string) (text, error) {
	var value any = arg
	if jsoncollection.TypeDescription(typ) == "[]u8" {
		value = []byte(arg)
	} else if err := input.CheckUTF8([]byte(arg)); err != nil {
		return "", err
	}
	b, err := json.Marshal(value)
	return text(b), err
}
