// Package rpc serves gRPC calls over HTTP/2, for services that were generated for grpc-go. It takes the place of grpc-go's server
// on the network, because there a small call costs several times what the store takes for it. The connections are those of
// package h2.
//
// # What it does not do
//
// Compressed messages are refused. Of the metadata of a call, only the fields in Options.Metadata reach the service.
//
// # Rules
//
//   - Requests make the server hold no more than Options.MaxHeld for all callers. An answer that its caller does not take is dropped
//     with the call's time, or after a minute.
//   - Calls end before Shutdown returns, or their connections are cut.
//
// # Reading order
//
// server.go, conn.go (how calls begin, and their time limits), call.go (unary calls), stream.go, header.go. The tests run grpc-go's
// client against it.
package rpc
