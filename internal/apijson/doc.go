// Package apijson declares the JSON documents of the HTTP API for the server, the Go client and the CLI.
// Operations, items and jobs are not here: the server encodes and decodes them by hand.
//
// # Rules
//
//  1. The names, order and omission of fields are part of the API; see httpapi/openapi.json.
//  2. A pointer tells an absent field from a zero value. A nil slice or List is absent in a decoded document,
//     and is encoded as [].
//  3. Text that may not be valid UTF-8 has a second field, whose name ends in 64. See Split.
//  4. The server rejects unknown fields in requests, but Unmarshal ignores them in responses.
//  5. A document that has a List needs json/v2, because encoding/json cannot encode or decode one.
package apijson
