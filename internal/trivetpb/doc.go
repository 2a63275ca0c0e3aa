// Package trivetpb contains trivet.proto and its generated code: log commands, snapshot records, the protobuf
// form of /v1/batch, and peer messages. codes.go has the error codes shared by server and client.
//
// decoder.go is a fast path that must be kept in sync with the schema.
//
// Messages from a Decoder may alias its input. UnmarshalVT copies, so its input may be reused.
package trivetpb
