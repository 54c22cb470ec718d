package bond

import (
	"fmt"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// textMessage returns a message that carries a string. textOf extracts the string.
func textMessage(text string) wire.Message {
	return &wire.Forward{Items: []wire.Item{{Count: 1, Payload: []byte(text)}}}
}

func textOf(m wire.Message) string {
	if h, ok := m.(*wire.Hello); ok && h.Condition&wire.HasFlags != 0 {
		return fmt.Sprintf("hello with flags %#x", h.Flags)
	}
	if h, ok := m.(*wire.Hello); ok {
		return fmt.Sprintf("hello with condition %d", h.Condition)
	}
	return string(m.(*wire.Forward).Items[0].Payload)
}
