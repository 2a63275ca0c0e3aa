// Package access defines what an API token permits. The state machine and both APIs use it for every decision.
//
// rules.go matches prefixes, needs.go lists the permissions that each operation requires, and token.go defines
// the token format. TestEveryCommandHasAPermissionTestCase fails if a command or operation in the schema has no
// test case for its permissions.
package access
