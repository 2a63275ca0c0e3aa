// Package gate sits between both APIs and the member. It authenticates callers (callers.go),
// proposes only commands that every member supports (gate.go), and records administrative requests (audit.go)
// and the writes under audited prefixes (writeaudit.go).
package gate
