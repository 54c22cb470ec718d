package arch

import (
	"path"
	"strings"
	"testing"
)

// ticketSpecs lists the specification's test cases for authorization, by suite. A test refers to a case in its comment,
// either by the full name after "spec:", or by the rest of the name after an area prefix such as "streams:".
var ticketSpecs = map[string][]string{
	"tickets/jwt": {
		"stream_consumer", "stream_consumer_ticket_expiry", "stream_consumer_multiple_validators",
		"stream_producer", "stream_producer_ticket_expiry", "stream_producer_multiple_validators",
		"es256_asymmetric_tickets", "es256_hex_const_key", "es256_stream_macro_hex_key",
	},
	"tickets/tdx": {"stream_consumer"},
	"streams/declare": {
		"stream_macro_simple", "stream_macro_named", "stream_macro_configured", "stream_macro_const_id",
		"stream_macro_producer_only", "stream_macro_producer_require", "stream_macro_consumer_require",
		"stream_macro_require_ticket", "stream_macro_producer_require_ticket", "stream_macro_consumer_require_ticket",
		"stream_macro_multiple_require_ticket",
	},
	"streams/consumer/auth": {"require_chaining", "by_tag", "by_jwt_ticket", "dynamic_tag_reevaluation"},
	"streams/producer/auth": {"require_chaining", "by_tag", "by_jwt_ticket"},
	"groups/auth": {
		"jwt_authorized_peers_can_bond", "bond_terminated_on_jwt_ticket_revocation", "group_key_derived_from_jwt_validator",
		"mismatched_jwt_auth_config_prevents_bonding", "multiple_ticket_validators",
	},
	"functions/auth": {
		"handler_requires_caller_ticket", "caller_requires_handler_ticket", "mismatched_auth_is_hard_partition",
	},
	"functions/declare": {"declared_ticket_authorization"},
	"collections/auth": {
		"map_auth_tickets", "vec_auth_tickets", "set_auth_tickets", "cell_auth_tickets", "once_auth_tickets",
		"priority_queue_auth_tickets", "different_auths_produce_different_group_ids", "collection_macro_with_require_ticket",
		"collection_macro_with_multiple_tickets", "macros_different_validators_group_ids",
	},
}

// TestTicketSpecsAreTested checks that at least one test refers to each case in ticketSpecs.
func TestTicketSpecsAreTested(t *testing.T) {
	t.Parallel()
	tested := make(map[string]bool)
	walk(t, "_test.go", func(_, text string) {
		for line := range strings.Lines(text) {
			comment, ok := strings.CutPrefix(line, "// ")
			if !ok {
				continue
			}
			area := ""
			for word := range strings.FieldsSeq(comment) {
				if name, ok := strings.CutSuffix(word, ":"); ok {
					area = name
					continue
				}
				tested[path.Join(strings.TrimPrefix(area, "spec"), strings.TrimSuffix(word, ","))] = true
			}
		}
	})
	for suite, names := range ticketSpecs {
		for _, name := range names {
			if full := path.Join(suite, name); !tested[full] {
				t.Errorf("no test names %s", full)
			}
		}
	}
}
