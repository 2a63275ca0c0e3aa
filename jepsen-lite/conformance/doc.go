// Package conformance tests the Go, TypeScript and Python clients with one set of rules, and checks that their
// transactions are serializable. It has only tests, which `make sdk-check ARGS=conformance` runs.
//
// README.md describes the format of the rules, and the protocol of the drivers.
package conformance
