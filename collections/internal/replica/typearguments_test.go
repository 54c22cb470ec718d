package replica

import "testing"

// Replicas of v0.15 reject a declaration whose type arguments have other names, so all replicas must.
func TestDeclarationNeedsStoredTypeArguments(t *testing.T) {
	s := Schema{Key: "binary/1 binary(mo.Option[shop.Cents])"}
	s.add("postcard/1 {Price binary(mo.Option[shop.Cents])}")
	renamed := RowType{Key: s.Key, Value: "postcard/1 {Price ?binary(mo.Option[shop.Amount]), Note string}"}
	if s.CheckTypes(renamed) == nil {
		t.Errorf("%v is accepted", renamed)
	}
	renamed.Key = "binary/1 binary(mo.Option[shop.Amount])"
	if err := s.CheckTypes(s.Respell(renamed)); err != nil {
		t.Errorf("with the stored names: %v", err)
	}
}
