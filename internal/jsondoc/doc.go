// Package jsondoc reads and edits JSON documents for the state machine: validation, JSON Pointers,
// merge patches, a fast search for one field, and an order-preserving encoding of scalars.
//
// All members must get the same results, whichever Go version built them, so the package does not use
// encoding/json, time or Unicode tables. Its behavior is part of the state machine: it is frozen by
// testdata/behavior.golden, and may change only with a feature level.
//
// A valid document is RFC 8259 JSON in UTF-8 that is nested at most MaxDepth deep, and has no
// duplicate names in an object and no lone surrogates.
package jsondoc
