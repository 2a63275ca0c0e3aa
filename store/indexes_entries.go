package store

import (
	"slices"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
)

// IndexEntries returns a function that lists the entries that a document has in an index, whose spec must be valid.
// The entries are opaque. Two documents conflict in a unique index if they have an entry in common.
func IndexEntries(spec *trivetpb.IndexSpec) func(document []byte) []string {
	def := newDefinition(spec)
	return func(document []byte) []string {
		var d jsondoc.Document
		return slices.Collect(def.entriesIn(def.valuesOf(&d, d.Parse(document))))
	}
}
