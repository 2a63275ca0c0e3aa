package check

import (
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// This test is here to keep kin-openapi out of the module graph of Trivet's users.
func TestOpenAPIDocumentIsValid(t *testing.T) {
	doc, err := openapi3.NewLoader().LoadFromFile("../../httpapi/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := doc.Validate(t.Context()); err != nil {
		t.Fatal(err)
	}
}
