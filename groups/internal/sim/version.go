package sim

import (
	"fmt"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// covers returns an error if the application version reader cannot decode the commands of version writer. A version
// decodes its own commands and all earlier commands.
func covers(reader, writer string) error {
	if reader < writer {
		return fmt.Errorf("version %s is older than %s", reader, writer)
	}
	return nil
}

// submit passes an operation's call to the engine, encoded for the given list of types.
func (n *Node) submit(o *Op, types wire.Types) {
	payload := []byte(o.Call)
	if n.program != "" {
		payload = append(types.Head(n.program), payload...)
	}
	o.call = &core.Call{Count: len(commands(o.Call)), Payload: payload, Types: types, Feed: o.Feed || n.w.Bugs.AckAppended, Host: o}
	n.do(func() { n.eng.Submit(n.clock(), o.call) })
}

// decode returns the call in an item. It panics if the node's version cannot decode it, which must never happen.
func (n *Node) decode(it *core.Item) string {
	if it.Types == "" {
		return string(it.Payload)
	}
	head, call := wire.CutHead(it.Payload)
	if _, ok := it.Types.TypeOf(head); head == nil || !ok || covers(n.program, it.Types.Last()) != nil {
		panic(fmt.Sprintf("%v of version %q applies %q, and the log has the types %q", n, n.program, it.Payload, it.Types))
	}
	return string(call)
}
