// Package request decodes the parameters, headers and bodies of the HTTP API into commands and queries.
//
// # Rules
//
//  1. Input is parsed strictly, in JSON and protobuf. An unknown or duplicate parameter or field, a number out
//     of range or invalid UTF-8 is a *trivetpb.Problem that names it. Other results are then undefined.
//  2. Each kind of body has one function, which knows its fields, defaults and maximum size.
//  3. The result depends only on the input. Permissions, feature levels and store.Check are the caller's job.
//  4. A result may point into the body, which must not change while it is in use.
//
// A Range also walks a view of the store, because the order of that walk defines its cursors.
//
// # Reading order
//
//   - Building blocks: limits.go, query.go, body.go, decoder.go, unmarshal.go, durations.go.
//   - Headers: precondition.go, identity.go, fingerprint.go, keyedwrite.go, guard.go.
//   - Keys and transactions: keys.go, range.go, ops.go, txn.go, batch.go, wire.go.
//   - The other files hold one resource each.
package request
